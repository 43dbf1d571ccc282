// Fills the banner. The page judges nothing itself: the server sends the findings that `kv-demo doctor` shows too. The
// page adds only what it knows alone, which is that its own requests fail.

const problem = (tone, cause, effect = "") => ({ tone, cause, effect });
const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);
// Other findings begin with the name of a member, a host or a file, whose spelling must stay.
const STARTS_WITH_WORD = /^(the|this|all|two|no|fewer|received|split|clock|a node|a network) /;

// Returns the node's reason why its store is not loaded, as a sentence.
const loadingReason = () => `${capitalized(current("status").unready ?? "the node is still fetching it")}.`;

// Returns the server's findings, the outages first. The tone is "bad" for an outage, and "warn" for less.
function findings() {
  const { findings: found = [], unready } = current("status") ?? {};
  // While the store is loading, the headline already has the reason why the node is not ready.
  const news = found.filter(({ what }) => !(isStoreLoading() && unready?.includes(what)));
  const all = news.map(({ is_outage: isOutage, what, fix }) =>
    problem(isOutage ? "bad" : "warn", STARTS_WITH_WORD.test(what) ? capitalized(what) : what, `${capitalized(fix)}.`),
  );
  return ["bad", "warn"].flatMap((tone) => all.filter((it) => it.tone === tone));
}

// Returns a sentence for each part of the cluster that the page cannot read, or cannot read in full.
function blindSpots() {
  const parts = [
    ["status", "members"],
    ["services", "services"],
    ["checks", "checks"],
  ].filter(([name]) => errors[name] && !isAbsent(errors[name]));
  // A request carries one token, so it cannot satisfy a node and a cell whose tokens differ.
  const tokenAdvice = () =>
    cellToken
      ? `${errors.raft.message}. If this node has another token than the cell, open the page of a server.`
      : "Enter the cell's token below.";
  const why = (name) => (name === "raft" && needsCellToken() ? tokenAdvice() : errors[name].message);
  if (isDenied(errors.raft)) parts.push(["raft", "cell's servers"]);
  // If the cell's servers are not visible for the same reason, one sentence is enough.
  if (errors.locks && errors.locks.message !== errors.raft?.message) parts.push(["locks", "locks"]);
  const { hides_services: hidesServices, hides_keys: hidesKeys } = current("status") ?? {};
  const filtered = [
    hidesServices && !errors.services && "services and checks",
    hidesKeys && "keys of the nodes' store",
    current("locks")?.HidesKeys && "locks, keys and lists of the cell",
  ].filter(Boolean);
  return [
    ...parts.map(([name, part]) => `The ${part} are not visible. ${why(name)}`),
    ...filtered.map((part) => `The page cannot see the ${part} that your token may not read.`),
  ];
}

// Returns the banner: a problem with the word for its `state`, and further lines in `also`.
function describeState() {
  const since = answeredAt ? `The rest of this page shows the state at ${answeredAt.toLocaleTimeString()}. ` : "";
  if (tokenRefusal) {
    const cause = `${brief(ownName(), 40)}, which serves this page, no longer accepts your token`;
    const effect = `${since}Reload the page to enter another token.`;
    return { state: "No access", also: [tokenRefusal.message], ...problem("bad", cause, effect) };
  }
  if (errors.probe) {
    const effect = `${since}${errors.probe.status ? errors.probe.message : "Open the page of another member to see the cluster."}`;
    return {
      state: "No connection",
      also: [],
      ...problem("bad", `${brief(ownName(), 40)}, which serves this page, does not answer`, effect),
    };
  }
  const unloaded =
    isStoreLoading() && problem("bad", "The store is not loaded, so this node cannot show keys or services", loadingReason());
  const [first, ...rest] = [unloaded, ...findings()].filter(Boolean);
  const hidden = blindSpots();
  const { seeds_waiting: seeds } = current("status")?.cluster ?? {};
  const also = [
    ...rest.slice(0, 4).map((it) => `${it.cause}. ${it.effect}`),
    rest.length > 4 && `There are ${number(rest.length + 1)} problems in all.`,
    seeds > 0 && `${count(seeds, "seed")} of --join did not answer yet.`,
    ...hidden,
  ].filter(Boolean);
  if (unloaded) return { state: "Not loaded", also, ...first };
  if (first) return { state: first.tone === "bad" ? "Outage" : "Degraded", also, ...first };
  // Only the list of locks says whether the token covers the whole cell.
  const awaitsCell = current("status")?.coversCell === false || !(data.locks || errors.locks);
  if (hasCell ? awaitsCell : !("peers" in data) && !errors.peers)
    return { state: "Loading", also, ...problem("unknown", "Waiting for the state of the cell") };
  if (hidden.length)
    return {
      state: "Partly unknown",
      also,
      ...problem("unknown", "No problem found, but this page cannot see everything"),
    };
  const [cell, alive] = [cellState(), membersIn("alive").length];
  const inMaintenance = failingChecks().length;
  const summary = [
    alive && `${count(alive, "member")} ${alive === 1 ? "is" : "are"} alive.`,
    current("services")?.length && (inMaintenance ? "No check fails, but maintenance mode is on." : "All checks pass."),
    cell && `The cell has a quorum and ${tolerance(cell)}.`,
    !IS_NODE && "Services and their checks are on the page of a node.",
  ];
  return {
    state: "Healthy",
    also,
    ...problem("good", IS_NODE ? "Everything is working" : "The cell is working", joined(summary, " ")),
  };
}
