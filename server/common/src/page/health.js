// Decides what the banner says. A problem has a `tone` ("bad" for an outage, "warn" for less), a `cause` that serves as
// a headline, and an `effect` that says what follows and what to do. The banner leads with the first outage, or else
// with the first problem, so the order in which problems are found is the order of their importance.

const problem = (tone, cause, effect = "") => ({ tone, cause, effect });
const membersIn = (state) => members().filter((member) => member.state === state);
const isMaintenance = ({ CheckID }) => /^_(node|service)_maintenance/.test(CheckID);
const instanceName = ({ ServiceID, Node }) => `${brief(ServiceID, 40)} on ${brief(Node, 40)}`;
const capitalized = (text) => text[0].toUpperCase() + text.slice(1);

// Returns the server's own judgement of its cell or its election, which `kv-demo doctor` shows too.
function judged(subject) {
  const found = current("status")?.problems?.[subject];
  return found && problem(found.is_outage ? "bad" : "warn", capitalized(found.what), `${capitalized(found.fix)}.`);
}

// What each health of a cell's server means, and what to do about it.
const SERVER_FAULTS = {
  unreachable: ["does not answer", "Start the server again, or check the network."],
  "disk-full": ["has a full disk", "Free some space, and the server continues by itself."],
  "disk-stalled": ["has a disk that hangs or is very slow", "The server continues when the disk responds again."],
  restoring: ["has lost log entries", "The server votes again when the others have restored the entries."],
  "catching-up": ["is catching up with the log", ""],
  "no-leader": ["does not hear Raft's leader", "Check that the servers reach each other's --peers ports."],
};
// The values of the tag coord-damage, which is all that servers of earlier versions announce about their health.
const DAMAGES = { "full-disk": "disk-full", "stalled-disk": "disk-stalled", "lost-entries": "restoring" };

// Summarises Raft's configuration. The result is undefined while the page does not have the configuration.
function cellState() {
  const servers = current("raft")?.Servers;
  if (!servers?.length) return undefined;
  servers.sort((a, b) => ORDER.compare(a.Node, b.Node));
  const voters = servers.filter(({ Voter }) => Voter);
  const quorum = Math.floor(voters.length / 2) + 1;
  const leader = servers.find(({ Leader, Health }) => Leader && Health !== "unreachable" && Health !== "no-leader");
  // Raft misses its leader some seconds before gossip declares anybody dead, so suspects count in the meantime.
  const suspects = leader ? [] : membersIn("suspect").map(({ name }) => name);
  const healthOf = ({ Node, Health }) => (suspects.includes(Node) ? "unreachable" : Health);
  const canVote = (server) => ["healthy", "no-leader", "catching-up"].includes(healthOf(server));
  const spare = voters.filter(({ Health }) => Health === "healthy").length - quorum;
  return { servers, voters, quorum, leader, healthOf, spare, running: voters.filter(canVote).length };
}

const tolerance = ({ spare }) => (spare > 0 ? `can lose ${count(spare, "server")}` : "cannot lose a server");

// Returns name, fault and advice of each sick server. Without Raft's configuration, the servers' tags are the source.
function sickServers() {
  const cell = cellState();
  const announced = ({ tags }) => tags["coord-health"] ?? DAMAGES[tags["coord-damage"]] ?? "healthy";
  const all =
    cell?.servers.map((server) => [server.Node, cell.healthOf(server)]) ??
    membersIn("alive").map((member) => [member.name, announced(member)]);
  // In a cell without a leader, a server that hears no leader is not at fault.
  const sick = all.filter(([, health]) => health !== "healthy" && (health !== "no-leader" || !cell || cell.leader));
  return sick.map(([name, health]) => {
    const [fault, advice] = Object.hasOwn(SERVER_FAULTS, health) ? SERVER_FAULTS[health] : [`reports ${health}`, ""];
    return { name, health, fault, advice };
  });
}

// Returns the names of the servers of each cell in the gossip cluster. A cell that was recovered from does not count.
function cellsInGossip() {
  const live = members().filter(({ state, tags }) => state !== "dead" && state !== "left" && tags["coord-cell"]);
  const cells = new Map();
  for (const { name, tags } of live) cells.set(tags["coord-cell"], [...(cells.get(tags["coord-cell"]) ?? []), name]);
  for (const { tags } of live) cells.delete(tags["coord-lost-cell"]);
  return [...cells.values()];
}

function* cellProblems() {
  const [cell, sick, cells] = [cellState(), sickServers(), cellsInGossip()];
  const others = cells.length > 1 ? cells : [current("self")?.Config.OtherCells ?? []];
  if (others[0].length) {
    yield problem(
      "bad",
      "Split brain: this cluster has more than one cell",
      `Two clients can hold the same lock. Keep one cell only. See the servers ${others.map(listed).join("; ")}.`,
    );
  }
  const gossiped = judged("cell");
  if (current("raft")?.Servers.length === 0) {
    return yield problem(
      "warn",
      IS_NODE ? "The cell has not formed yet" : "This server does not belong to a cell yet",
      gossiped?.effect ?? "A new cell forms when as many servers have joined as --expect says.",
    );
  }
  // Without Raft's configuration, gossip is the only source. A cell without live servers is reported below.
  if (!cell && gossiped && (isDenied(errors.raft) || membersIn("alive").some(isServer))) return yield gossiped;
  const stopped = "The cell accepts no writes and grants no locks";
  if (errors.raft && !isDenied(errors.raft)) {
    const isGone = cells.length === 0 && members().some(isServer);
    yield problem(
      "bad",
      "The cell does not answer",
      `${stopped}. ${isGone ? "None of its servers is alive." : errors.raft.message}`,
    );
  } else if (cell && !cell.leader) {
    const silent = sick.filter(({ health }) => health === "unreachable").map(({ name }) => name);
    const faults = sick
      .filter(({ health }) => health !== "unreachable")
      .map(({ name, fault }) => `${brief(name, 40)} ${fault}`);
    const why = joined(
      [silent.length && `${listed(silent)} ${verb(silent, "does", "do")} not answer`, ...faults],
      ", ",
    );
    return yield cell.running < cell.quorum
      ? problem(
          "bad",
          `The cell has lost its quorum: ${why}`,
          `${stopped} until ${cell.quorum} of its ${cell.voters.length} voters work and reach each other.`,
        )
      : problem(
          "bad",
          "The cell has no Raft leader",
          `${stopped} during the election. If this lasts, check that the servers reach each other's --peers ports.`,
        );
  }
  for (const { name, fault, advice } of sick) {
    yield problem(
      "warn",
      `The cell's server ${brief(name, 40)} ${fault}`,
      joined([cell && `The cell still works, and it ${tolerance(cell)}.`, advice], " "),
    );
  }
  const redis = current("redis");
  if (redis?.OthersAllow.length) {
    yield problem(
      "warn",
      "The cell's servers have different memory limits",
      `The limit of Raft's leader applies. Start ${listed(redis.OthersAllow)} with the same --maxmemory and --maxmemory-policy.`,
    );
  }
  if (redis?.Policy === "noeviction" && redis.Bytes > 0.9 * redis.MaxBytes) {
    yield problem("warn", "The cell's Redis data are close to --maxmemory", "The cell will soon reject writes.");
  }
}

// Returns the dead or suspect members, except the servers that are reported as part of their cell.
function failedMembers(state) {
  const servers = sickServers().map(({ name }) => name);
  return membersIn(state).filter(({ name }) => !servers.includes(name));
}

function* memberProblems() {
  for (const [state, effect] of [
    ["dead", "A dead member has stopped answering probes without a leave message. Its services are no longer listed."],
    ["suspect", "A suspect member has missed a probe, and is declared dead unless it answers within seconds."],
  ]) {
    const names = failedMembers(state).map(({ name }) => name);
    if (names.length === 1) yield problem("warn", `Member ${listed(names)} is ${state}`, effect);
    if (names.length > 1)
      yield problem("warn", `${number(names.length)} members are ${state}: ${listed(names)}`, effect);
  }
  const excluded = exclusions().map(({ name }) => name);
  if (excluded.length > 0)
    yield problem(
      "warn",
      `The steady view excludes ${listed(excluded)}`,
      "An excluded member flaps or loses much of its traffic. By default, nodes do not list its services.",
    );
}

// Returns the checks that do not pass, the critical ones first.
function failingChecks() {
  const rank = (check) => (isMaintenance(check) ? 2 : check.Status === "critical" ? 0 : 1);
  return [...(current("checks") ?? [])].sort(
    (a, b) => rank(a) - rank(b) || ORDER.compare(a.ServiceName + a.Node, b.ServiceName + b.Node),
  );
}

function* serviceProblems() {
  const all = failingChecks();
  const checks = all.filter((check) => !isMaintenance(check));
  const nodesOf = (some) => [...new Set(some.map(({ Node }) => Node))];
  const ofNodes = checks.filter(({ ServiceID }) => !ServiceID);
  if (ofNodes.length)
    yield problem(
      "warn",
      `A node check does not pass on ${listed(nodesOf(ofNodes))}`,
      "A critical node check makes all services of that node critical.",
    );
  for (const { name, count: total, healthy } of current("services") ?? []) {
    const isOwn = ({ ServiceName }) => ServiceName.toLowerCase() === name.toLowerCase();
    const own = checks.filter(isOwn);
    // The checks may be hidden from the token, and they cover only this datacentre.
    const isExplained = all.some((check) => !check.ServiceID || isOwn(check));
    const critical = own.filter(({ Status }) => Status === "critical");
    const [service, share] = [
      `Service ${brief(name, 40)}`,
      `${number(healthy)} of ${count(total, "instance")} can still serve.`,
    ];
    const where = (some) => (some.length ? ` on ${listed(nodesOf(some))}` : "");
    if (healthy === 0)
      yield problem(
        "bad",
        `${service} has no healthy instance`,
        `Clients that look up the service find nothing.${critical.length ? ` Its checks fail${where(critical)}.` : ""}`,
      );
    else if (critical.length || (healthy < total && !isExplained))
      yield problem("warn", `${service} is failing${where(critical)}`, share);
    else if (own.length) yield problem("warn", `${service} has a warning${where(own)}`, share);
  }
}

// Problems of the node or server that serves this page.
function* ownProblems() {
  if (!current("status")) return;
  const { unready, cluster, store, file_errors: fileErrors = [] } = data.status;
  const own = brief(ownName(), 40);
  // Raft's configuration already shows why a server is not ready.
  if (unready && IS_NODE)
    yield problem("warn", `${own} is not ready`, `${capitalized(unready)}.`);
  if (judged("election")) yield judged("election");
  for (const [name, why] of Object.entries(cluster.conflicts))
    yield problem("warn", `Two members are called ${brief(name, 40)}`, why);
  for (const error of fileErrors) yield problem("warn", `A service file on ${own} has an error`, error);
  if (store && store.bytes > 0.9 * store.bytes_max)
    yield problem(
      "warn",
      "The nodes' store is nearly full",
      `It holds ${size(store.bytes)} of ${size(store.bytes_max)}.`,
    );
  const partial = membersIn("alive")
    .filter(({ reach }) => reach !== "datagrams and streams")
    .map(({ name }) => name);
  if (partial.length)
    yield problem(
      "warn",
      `Only UDP or only TCP reaches ${listed(partial)}`,
      "A firewall may block the other protocol.",
    );
  // Probes of dead members raise the score too, and a score of 1 is a single lost probe.
  const isOwnFault = cluster.live > 1 && membersIn("dead").length + membersIn("suspect").length === 0;
  if (cluster.health > 1 && isOwnFault)
    yield problem("warn", `${own} is slow or loses packets`, `Its health score is ${cluster.health}, and 0 is good.`);
}

// Returns a sentence for each part of the cluster whose health the page cannot read.
function blindSpots() {
  const parts = [
    ["status", "members"],
    ["services", "services"],
    ["checks", "checks"],
  ].filter(([name]) => errors[name] && !isAbsent(errors[name]));
  const why = (name) =>
    name === "raft" && needsCellToken() && !cellToken ? "Enter the cell's token below." : errors[name].message;
  if (isDenied(errors.raft)) parts.push(["raft", "cell's servers"]);
  return parts.map(([name, part]) => `The ${part} are not visible. ${why(name)}`);
}

// Returns the banner: a problem with the word for its `state`, and further lines in `also`.
function diagnose() {
  if (errors.probe) {
    const since = answeredAt ? `The rest of this page shows the state at ${answeredAt.toLocaleTimeString()}. ` : "";
    const effect = `${since}${errors.probe.status ? errors.probe.message : "Open the page of another member to see the cluster."}`;
    return {
      state: "No connection",
      also: [],
      ...problem("bad", `${brief(ownName(), 40)}, which serves this page, does not answer`, effect),
    };
  }
  // The card below the banner has the details of these problems, so a headline suffices.
  const detailed = [...memberProblems(), ...serviceProblems()];
  const found = [...cellProblems(), ...detailed, ...ownProblems()];
  const [first, ...rest] = ["bad", "warn"].flatMap((tone) => found.filter((it) => it.tone === tone));
  const hidden = blindSpots();
  const { seeds_waiting: seeds } = current("status")?.cluster ?? {};
  const also = [
    ...rest.slice(0, 4).map((it) => `${it.cause}. ${detailed.includes(it) ? "" : it.effect}`),
    rest.length > 4 && `There are ${number(found.length)} problems in all.`,
    seeds > 0 && `${count(seeds, "seed")} of --join did not answer yet.`,
    ...hidden,
  ].filter(Boolean);
  if (first) return { state: first.tone === "bad" ? "Outage" : "Degraded", also, ...first };
  if (hasCell ? !data.raft && !errors.raft : !("peers" in data) && !errors.peers)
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
