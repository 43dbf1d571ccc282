// Fetches the data, through the same routes that other clients use. The server's own data and the cell's data have
// separate loops, because a node may need seconds to find out that its cell does not answer.

const IS_NODE = document.body.dataset.role === "node";
const REFRESH_MS = 1000;
const TIMEOUT_MS = 6000;
// Minimum time between two requests for the whole member list, which is large when /status omits members.
const MEMBERS_REFRESH_MS = 5000;
// Time after which the whole member list is requested again although no member has changed.
const MEMBERS_MAX_AGE_MS = 60000;

// The latest response of each route by name. After a failure, `data` keeps the earlier response.
const data = {};
// The failure of each route whose latest request has failed.
const errors = {};
// The text that the page searches for.
let query = "";
let answeredAt = null;
// Whether the page has seen any sign of a cell. A cell that disappears is then reported instead of being forgotten.
let hasCell = !IS_NODE;
// The token that the reader has entered for the cell. It stays in this variable, and so ends with the page.
let cellToken = "";
const CELL_ROUTE = /^v1\/(kv|locks|operator|redis|session|status)\b/;
// The refusal with which this server has rejected the browser's token. Only a reload makes the browser ask for another.
let tokenRefusal = null;

// Returns the bytes of a response. An error has the HTTP status in `status`, unless no response has arrived.
async function request(path) {
  // Each further request would count as a guess of the token.
  if (tokenRefusal) throw tokenRefusal;
  const isForwarded = IS_NODE && CELL_ROUTE.test(path);
  let response, body;
  try {
    // A node does not make the browser prompt for a token if a request has this mark.
    const headers = { "X-Requested-With": "fetch", ...(cellToken && isForwarded && { "X-Consul-Token": cellToken }) };
    // The page's own address may contain the token as a password, and `fetch` refuses paths relative to such an address.
    const url = new URL(path, location.origin + location.pathname);
    response = await fetch(url, { headers, signal: AbortSignal.timeout(TIMEOUT_MS), cache: "no-store" });
    body = new Uint8Array(await response.arrayBuffer());
  } catch {
    throw new Error("No response has arrived.");
  }
  if (response.ok) return body;
  const error = Object.assign(new Error(clip(UTF8.decode(body).trim(), 400)), { status: response.status });
  if (!isForwarded && response.headers.get("Rumormill-Refusal") === "unknown-token") tokenRefusal = error;
  throw error;
}

const requestJson = async (path) => JSON.parse(UTF8.decode(await request(path)));
const isDenied = (error) => error?.status === 401 || error?.status === 403;
const isAbsent = (error) => error?.status === 404;
// Returns the response of a route, unless the latest request has failed.
const current = (name) => (errors[name] ? undefined : data[name]);

// Updates `data[name]`. A denied request is not repeated until the page is reloaded, because each denial is a line in
// the audit log and may count as a guess of the token.
async function load(name, path, fetcher = requestJson) {
  if (isDenied(errors[name]) || isAbsent(errors[name])) return;
  try {
    data[name] = await fetcher(path);
    delete errors[name];
  } catch (error) {
    // If this server has stopped answering, the failure says nothing about the data or the cell behind the route.
    if (!error.status && name !== "status" && name !== "probe") {
      await load("probe", "healthz", request);
      if (errors.probe) return;
    }
    errors[name] = error;
  }
}

// A node that needs no token never makes the browser ask for one, although its cell may need a token.
const needsCellToken = () => IS_NODE && isDenied(errors.raft) && !isDenied(errors.status);

// Repeats the denied requests to the cell with another token.
function setCellToken(token) {
  // A header cannot hold other characters, and no token has them.
  cellToken = token.replace(/[^!-~]/g, "");
  for (const name of ["peers", "raft", "locks", "redis", "queues", "session"]) {
    if (isDenied(errors[name])) delete errors[name];
  }
}

let allMembers = { members: [], change: null, at: -Infinity };

// Returns what the page has learnt from the cell. The server needs that for its findings, and a node cannot ask the cell
// itself, because only the page has the cell's token.
function describeCell() {
  if (errors.raft) return isDenied(errors.raft) ? {} : { Error: errors.raft.message };
  const { Bytes, MaxBytes, Policy, OthersAllow } = current("redis") ?? {};
  return {
    Servers: data.raft?.Servers.map(({ Node, Voter, Leader, Health, Alive }) => ({ Node, Voter, Leader, Health, Alive })),
    Redis: { Bytes, MaxBytes, Policy, OthersAllow },
  };
}

// Returns the status with its findings and all members. The response has at most 250 members, and those that are not
// alive come first.
async function requestStatus(path) {
  const coversCell = !!(data.raft || errors.raft);
  const parameters = new URLSearchParams({ findings: coversCell ? JSON.stringify(describeCell()) : "" });
  const status = { ...(await requestJson(`${path}?${parameters}`)), coversCell };
  const { cluster } = status;
  if (status.members_left_out > 0) {
    const maxAge = allMembers.change === cluster.last_change ? MEMBERS_MAX_AGE_MS : MEMBERS_REFRESH_MS;
    if (performance.now() - allMembers.at > maxAge) {
      const { members, last_change: change } = await requestJson("members");
      allMembers = { members, change, at: performance.now() };
    }
    const known = new Set(cluster.members.map(({ name }) => name));
    const rest = allMembers.members.filter(({ name }) => !known.has(name));
    const elapsed = performance.now() - allMembers.at;
    cluster.members.push(...rest.map((member) => ({ ...member, since_ms: member.since_ms + elapsed })));
  }
  cluster.members.sort((a, b) => ORDER.compare(a.name, b.name));
  return status;
}

const members = () => current("status")?.cluster.members ?? [];
const membersIn = (state) => members().filter((member) => member.state === state);
// The live members that are missing from the steady view, each with its `name`, `reason`, `cause` and `since_ms`.
const exclusions = () => Object.entries(current("status")?.excluded ?? {}).map(([name, why]) => ({ name, ...why }));
// Whether the node's store may still lack keys of other nodes.
const isStoreLoading = () => !!current("status")?.is_loading;
const ownName = () => data.status?.cluster.node ?? data.self?.Config.NodeName ?? location.host;
const isServer = ({ tags }) => "coord-port" in tags;
const searchedService = () => current("services")?.find(({ name }) => name.toLowerCase() === query.toLowerCase());

async function requestChecks(path) {
  return [...(await requestJson(`${path}/critical`)), ...(await requestJson(`${path}/warning`))];
}

async function loadOwn() {
  await load("status", "status", requestStatus);
  // Without the status, the liveness probe shows whether the server still answers. The probe needs no token.
  if (errors.status?.status) await load("probe", "healthz", request);
  else errors.probe = errors.status;
  if (errors.probe || tokenRefusal) return;
  answeredAt = new Date();
  if (!IS_NODE || !data.self) await load("self", "v1/agent/self");
  if (!IS_NODE) return;
  hasCell ||= members().some((member) => isServer(member) && member.state !== "left");
  // A node learns the services after it has loaded its store, and would let these requests wait for seconds.
  if (isStoreLoading()) {
    for (const name of ["services", "checks"]) delete data[name];
    return;
  }
  await Promise.all([load("services", "services"), load("checks", "v1/health/state", requestChecks)]);
  const service = searchedService();
  if (service) await load("instances", `services?${new URLSearchParams({ name: service.name })}`);
}

// All reads are stale, so that a server without a quorum still shows its state.
async function loadCell() {
  if (errors.probe) return;
  if (!hasCell) {
    // A cell that is given by --cell need not be in the gossip cluster. A node without a cell responds with "".
    await load("peers", "v1/status/peers");
    hasCell ||= Array.isArray(data.peers) || (isDenied(errors.peers) && !errors.self);
    if (!hasCell) return;
  }
  await load("raft", "v1/operator/raft/configuration?stale");
  if (errors.raft && !isDenied(errors.raft)) {
    for (const name of ["locks", "redis", "queues"]) if (!isDenied(errors[name])) errors[name] = errors.raft;
    return;
  }
  await load("locks", "v1/locks?stale");
  await load("redis", "v1/redis?stale");
  await load("queues", "v1/redis/queues?stale");
}
