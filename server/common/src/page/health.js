// Fills the banner. The page judges nothing itself: the server sends the findings that `kv-demo doctor` shows too. The
// page adds only what it knows alone, which is that its own requests fail.

const problem = (tone, cause, effect = "") => ({ tone, cause, effect });
const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);
// Other findings begin with the name of a member, a host or a file, whose spelling must stay.
const STARTS_WITH_WORD = /^(the|this|all|two|no|fewer|received|split|clock|a node|a network) /;

// Returns the server's findings, the outages first. The tone is "bad" for an outage, and "warn" for less.
function findings() {
  const all = (current("status")?.findings ?? []).map(({ is_outage: isOutage, what, fix }) =>
    problem(isOutage ? "bad" : "warn", STARTS_WITH_WORD.test(what) ? capitalized(what) : what, `${capitalized(fix)}.`),
  );
  return ["bad", "warn"].flatMap((tone) => all.filter((it) => it.tone === tone));
}

// Returns a sentence for each part of the cluster whose health the page cannot read.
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
  return parts.map(([name, part]) => `The ${part} are not visible. ${why(name)}`);
}

// Returns the banner: a problem with the word for its `state`, and further lines in `also`.
function describeState() {
  if (errors.probe) {
    const since = answeredAt ? `The rest of this page shows the state at ${answeredAt.toLocaleTimeString()}. ` : "";
    const effect = `${since}${errors.probe.status ? errors.probe.message : "Open the page of another member to see the cluster."}`;
    return {
      state: "No connection",
      also: [],
      ...problem("bad", `${brief(ownName(), 40)}, which serves this page, does not answer`, effect),
    };
  }
  const [first, ...rest] = findings();
  const hidden = blindSpots();
  const { seeds_waiting: seeds } = current("status")?.cluster ?? {};
  const also = [
    ...rest.slice(0, 4).map((it) => `${it.cause}. ${it.effect}`),
    rest.length > 4 && `There are ${number(rest.length + 1)} problems in all.`,
    seeds > 0 && `${count(seeds, "seed")} of --join did not answer yet.`,
    ...hidden,
  ].filter(Boolean);
  if (first) return { state: first.tone === "bad" ? "Outage" : "Degraded", also, ...first };
  if (hasCell ? current("status")?.coversCell === false : !("peers" in data) && !errors.peers)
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
