// Looks up the search text as a key and as a prefix, in the nodes' store and in the cell's store. A listing can be
// expensive for the server, so a lookup is repeated less often than the other requests, and a slow lookup more rarely.

const KEYS_SHOWN = 20;
// Maximum number of characters shown of the value of the key that was searched for, and of other values.
const VALUE_SHOWN = 4000;
const PREVIEW_SHOWN = 120;

// Minimum pause between two lookups of one search.
const LOOKUP_PAUSE_MS = 2000;
// The pause is also this many times as long as the last lookup took, which limits the load on the server.
const LOOKUP_PAUSE_FACTOR = 10;

// The open lookup in each store. A lookup has its `prefix`, the `entries` that it has read last, the `error` of its
// latest attempt, and in `dueAt` the time of its next attempt.
const lookups = {};

// Resolves to `fallback` if the key does not exist.
const orMissing = (response, fallback) =>
  response.catch((error) => (isAbsent(error) ? fallback : Promise.reject(error)));

// Returns the row of an entry. An entry without a value is a prefix of further keys. A value that `isEscaped` comes from
// the status, where the node has already escaped it.
function keyRow({ key, value, isEscaped, detail = "" }, { prefix, showsWholeValue } = {}) {
  const name = withLiteralBackslashes(key);
  if (value === undefined) return { cells: [{ text: brief(name, 90), find: key }, "prefix"] };
  const isExact = key === prefix;
  const start = clip(value, !isExact ? PREVIEW_SHOWN : showsWholeValue ? Infinity : VALUE_SHOWN);
  const note = isEscaped ? start : withLiteralBackslashes(start);
  const text = brief(name, isExact ? Infinity : 90);
  return { cells: [{ text, note: note || "(empty)", kind: "code", find: !isExact && key }, detail] };
}

// Decodes a value. Decoding a large binary value is slow, so a preview gets only the bytes that it can need.
const decodeValue = (bytes, isExact) => decodeBytes(isExact ? bytes : bytes.subarray(0, 4 * (PREVIEW_SHOWN + 1)));

async function readNodeKeys(prefix) {
  const keys = await requestJson(`kv?prefix=${percentEncoded(prefix)}&limit=${KEYS_SHOWN + 1}`);
  const entries = keys.slice(0, KEYS_SHOWN).map(async (encoded) => {
    const key = percentDecoded(encoded);
    const value = request(`get?key=${encoded}`).then((bytes) => decodeValue(bytes, key === prefix));
    return { key, value: await orMissing(value, "(no plain value: a Redis collection, or just deleted)") };
  });
  return { entries: await Promise.all(entries), isCut: keys.length > KEYS_SHOWN };
}

// Browsers remove the segments "." and ".." from a path, even if they are percent-encoded.
const isDotSegment = (key) => key === "." || key === "..";

// Returns the name of a lock's holder, or its ID. A denied request is not repeated, for the same reason as in `load`.
async function readSessionName(id) {
  try {
    const [session] = isDenied(errors.session) ? [] : await requestJson(`v1/session/info/${id}?stale`);
    if (session) return sessionName(session);
  } catch (error) {
    errors.session = error;
  }
  return `session ${id}`;
}

async function readCellKey(key, isExact) {
  if (isDotSegment(key)) return { key, value: "(a browser cannot request this key: use curl --path-as-is)" };
  const [record] = await orMissing(requestJson(`v1/kv/${percentEncoded(key)}?stale`), []);
  if (!record) return { key, value: "(just deleted)" };
  const value = decodeValue(bytesOf(atob(record.Value ?? "")), isExact);
  if (!record.Session) return { key, value };
  return { key, value, detail: { text: "locked", kind: "unknown", note: `by ${await readSessionName(record.Session)}` } };
}

// Lists one level of the cell's keys, where a slash separates the levels.
async function readCellKeys(prefix) {
  const path = isDotSegment(prefix) ? "" : percentEncoded(prefix);
  const names = await orMissing(requestJson(`v1/kv/${path}?keys&separator=/&stale`), []);
  const keys = names.filter((key) => key.startsWith(prefix));
  const read = (key) => (key.endsWith("/") && key !== prefix ? { key } : readCellKey(key, key === prefix));
  const entries = keys.slice(0, KEYS_SHOWN).map(read);
  return { entries: await Promise.all(entries), isCut: keys.length > KEYS_SHOWN };
}

// Starts or repeats the lookup of the search text. The former entries stay visible until the response arrives.
async function lookUp(id) {
  // A slow response changes only its own lookup, which a later search has replaced by then.
  const lookup = (lookups[id] ??= { prefix: query });
  if (lookup.isRunning) return;
  lookup.isRunning = true;
  const began = performance.now();
  try {
    const found = await (id === "node-keys" ? readNodeKeys : readCellKeys)(lookup.prefix);
    Object.assign(lookup, found, { at: new Date(), error: undefined });
  } catch (error) {
    lookup.error = error;
    // If the server has gone, this card keeps its last state like all others.
    if (error.status) delete lookup.entries;
  }
  const now = performance.now();
  const pause = Math.max(LOOKUP_PAUSE_MS, LOOKUP_PAUSE_FACTOR * (now - began));
  // A denied lookup is repeated only on request, for the same reason as in `load`.
  lookup.dueAt = isDenied(lookup.error) ? Infinity : now + pause;
  lookup.isRunning = false;
  render();
}

// Makes the open lookups due at once. The keys may change while the server does not answer, however long their pause is.
function expireLookups() {
  for (const lookup of Object.values(lookups)) if (!isDenied(lookup.error)) lookup.dueAt = 0;
}

function showLookup(id, warning) {
  const lookup = lookups[id];
  const { prefix, entries, isCut, error, at, showsWholeValue } = lookup;
  fillTable(id, entries?.map((entry) => keyRow(entry, lookup)) ?? []);
  const length = entries?.find(({ key }) => key === prefix)?.value?.length ?? 0;
  const isValueCut = length > VALUE_SHOWN && !showsWholeValue;
  $(`${id}-whole`).hidden = !isValueCut;
  const notes = [
    error && `The keys ${entries ? "may have changed" : "are not visible"}. ${error.message}`,
    isValueCut && `The value is cut at ${number(VALUE_SHOWN)} of ${number(length)} characters.`,
    entries && isCut && `These are the first ${KEYS_SHOWN} keys. Type more of the key to see others.`,
    entries?.length === 0 && `No readable key ${prefix ? `begins with “${brief(withLiteralBackslashes(prefix))}”` : "exists"} in this store.`,
    entries && joined([`Read at ${at.toLocaleTimeString()}.`, warning], " "),
  ];
  setText($(`${id}-note`), joined(notes, " ") || "Reading…");
}

// The card of the nodes' store says this instead of counting or denying keys that may yet arrive.
function showUnloadedStore() {
  fillTable("node-keys", []);
  setText($("node-keys-note"), `The store is not loaded, so its keys are not known. ${loadingReason()}`);
}

function showLatestKeys() {
  const { store, now_ms: now, hides_keys: hidesKeys, binary_keys: binaryKeys = {} } = current("status") ?? {};
  const latest = store?.latest.slice(0, 5) ?? [];
  const entries = latest.map(({ key, value, at_ms: at }, index) => ({
    key: index in binaryKeys ? percentDecoded(binaryKeys[index]) : key,
    value: value ?? "(no plain value)",
    isEscaped: true,
    detail: ago(now - at),
  }));
  fillTable(
    "node-keys",
    entries.map((entry) => keyRow(entry)),
  );
  setText(
    $("node-keys-note"),
    joined(
      [
        store && `The store has ${count(store.keys, "key")} in ${size(store.bytes)} of ${size(store.bytes_max)}.`,
        latest.length && "These keys were written last.",
        hidesKeys && onlyReadable("keys"),
        "Search for a key or a prefix to read values.",
      ],
      " ",
    ),
  );
}

function showKeys() {
  for (const [id, exists, isLoading] of [
    ["node-keys", IS_NODE, isStoreLoading()],
    ["cell-keys", hasCell, false],
  ]) {
    $(`${id}-card`).hidden = !exists;
    if (lookups[id]?.prefix !== query || isLoading) delete lookups[id];
    if (lookups[id] ? performance.now() >= lookups[id].dueAt : exists && query && !isLoading) lookUp(id);
    if (!lookups[id]) $(`${id}-whole`).hidden = true;
  }
  $("node-keys-read").hidden = !lookups["node-keys"];
  if (isStoreLoading()) showUnloadedStore();
  else if (lookups["node-keys"]) showLookup("node-keys", current("status")?.hides_keys && onlyReadable("keys"));
  else showLatestKeys();
  setText($("cell-keys-read"), lookups["cell-keys"] ? "Read again" : "List the top level");
  const warnings = [current("locks")?.HidesKeys && onlyReadable("keys"), staleWarning()];
  if (lookups["cell-keys"]) return showLookup("cell-keys", joined(warnings, " "));
  fillTable("cell-keys", []);
  setText(
    $("cell-keys-note"),
    "Search for a key or a prefix to read values. The keys of Redis clients are a separate store, which the search does not cover.",
  );
}
