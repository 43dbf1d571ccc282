// Looks up the search text as a key and as a prefix, in the nodes' store and in the cell's store. A listing can be
// expensive for the server, so a lookup runs once per search and is not refreshed by itself.

const KEYS_SHOWN = 20;
// Maximum number of characters shown of the value of the key that was searched for, and of other values.
const VALUE_SHOWN = 4000;
const PREVIEW_SHOWN = 120;

// The latest lookup in each store. A lookup has its `prefix`, and when it has finished either `rows` or an `error`.
const lookups = {};

// Resolves to `fallback` if the key does not exist.
const orMissing = (response, fallback) =>
  response.catch((error) => (isAbsent(error) ? fallback : Promise.reject(error)));

function keyRow(key, value, prefix, detail = "") {
  const isExact = key === prefix;
  const note = value === "" ? "(empty)" : clip(value, isExact ? VALUE_SHOWN : PREVIEW_SHOWN);
  return { cells: [{ text: isExact ? key : brief(key, 90), note, kind: "code", find: !isExact && key }, detail] };
}

// The node lists keys percent-encoded. A key that is not UTF-8 stays so.
function decodeKey(encoded) {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return encoded;
  }
}

async function readNodeKeys(prefix) {
  const keys = await requestJson(`kv?${new URLSearchParams({ prefix, limit: KEYS_SHOWN + 1 })}`);
  const rows = keys
    .slice(0, KEYS_SHOWN)
    .map(async (key) =>
      keyRow(
        decodeKey(key),
        await orMissing(request(`get?key=${key}`), "(no plain value: a Redis collection, or just deleted)"),
        prefix,
      ),
    );
  return { rows: await Promise.all(rows), isCut: keys.length > KEYS_SHOWN };
}

async function readCellKey(key, prefix) {
  const [record] = await orMissing(requestJson(`v1/kv/${encodeURIComponent(key)}?stale`), []);
  if (!record) return keyRow(key, "(just deleted)", prefix);
  const value = new TextDecoder().decode(Uint8Array.from(atob(record.Value ?? ""), (byte) => byte.charCodeAt(0)));
  if (!record.Session) return keyRow(key, value, prefix);
  const [session] = await requestJson(`v1/session/info/${record.Session}?stale`).catch(() => []);
  const note = `by ${session ? sessionName(session) : `session ${record.Session}`}`;
  return keyRow(key, value, prefix, { text: "locked", kind: "unknown", note });
}

// Lists one level of the cell's keys, where a slash separates the levels.
async function readCellKeys(prefix) {
  const names = await orMissing(requestJson(`v1/kv/${encodeURIComponent(prefix)}?keys&separator=/&stale`), []);
  const keys = names.filter((key) => key.startsWith(prefix));
  const rows = keys
    .slice(0, KEYS_SHOWN)
    .map((key) =>
      key.endsWith("/") && key !== prefix
        ? { cells: [{ text: brief(key, 90), find: key }, "prefix"] }
        : readCellKey(key, prefix),
    );
  return { rows: await Promise.all(rows), isCut: keys.length > KEYS_SHOWN };
}

async function lookUp(id) {
  // A slow response changes only its own lookup, which a later search has replaced by then.
  const lookup = (lookups[id] = { prefix: query });
  try {
    Object.assign(lookup, await (id === "node-keys" ? readNodeKeys : readCellKeys)(query), { at: new Date() });
  } catch (error) {
    lookup.error = error;
  }
  render();
}

function showLookup(id, warning) {
  const { prefix, rows, isCut, error, at } = lookups[id];
  fillTable(id, rows ?? []);
  const result = () =>
    isCut
      ? `These are the first ${KEYS_SHOWN} keys. Type more of the key to see others.`
      : rows.length
        ? ""
        : `No readable key ${prefix ? `begins with “${brief(prefix)}”` : "exists"} in this store.`;
  const note = error
    ? `The keys are not visible. ${error.message}`
    : rows
      ? joined([result(), `Read at ${at.toLocaleTimeString()}.`, warning], " ")
      : "Reading…";
  setText($(`${id}-note`), note);
}

function showLatestKeys() {
  const { store, now_ms: now, hides_keys: hidesKeys } = current("status") ?? {};
  const latest = store?.latest.slice(0, 5) ?? [];
  fillTable(
    "node-keys",
    latest.map(({ key, value, at_ms: at }) => keyRow(key, value ?? "(no plain value)", null, ago(now - at))),
  );
  setText(
    $("node-keys-note"),
    joined(
      [
        store && `The store has ${count(store.keys, "key")} in ${size(store.bytes)} of ${size(store.bytes_max)}.`,
        latest.length && "These keys were written last.",
        hidesKeys && "Only keys that your token may read are shown.",
        "Search for a key or a prefix to read values.",
      ],
      " ",
    ),
  );
}

function showKeys() {
  for (const [id, exists] of [
    ["node-keys", IS_NODE],
    ["cell-keys", hasCell],
  ]) {
    $(`${id}-card`).hidden = !exists;
    if (lookups[id]?.prefix !== query) delete lookups[id];
    if (exists && query && !lookups[id]) lookUp(id);
  }
  $("node-keys-read").hidden = !lookups["node-keys"];
  if (lookups["node-keys"]) showLookup("node-keys");
  else showLatestKeys();
  setText($("cell-keys-read"), lookups["cell-keys"] ? "Read again" : "List the top level");
  if (lookups["cell-keys"]) return showLookup("cell-keys", staleWarning());
  fillTable("cell-keys", []);
  setText(
    $("cell-keys-note"),
    "Search for a key or a prefix to read values. The keys of Redis clients are a separate store, which the search does not cover.",
  );
}
