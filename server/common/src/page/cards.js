// Shows the cards about failures, members, services, the cell, locks and Redis.

const ROWS_AT_FIRST = 10;
const ROWS_PER_CLICK = 100;
// Tags by which Rumormill's own parts find each other. `kv-demo members` has the same list, in `member_role.rs`.
const INTERNAL_TAG =
  /^(election(-recovering)?|chat(-end|-order)?|coord-(cell|damage|expect|health|http|idle|keys|level|lost-cell|memory|noise|port|redis|silent))$/;
// What each health of a cell's server means.
const SERVER_STATES = {
  unreachable: "does not answer",
  "disk-full": "has a full disk",
  "disk-stalled": "has a disk that hangs or is very slow",
  restoring: "has lost log entries",
  "catching-up": "is catching up with the log",
  "no-leader": "does not hear Raft's leader",
};
const TONES = { alive: "good", passing: "good", suspect: "warn", warning: "warn", dead: "bad", critical: "bad" };

// The number of items that each card shows, after clicks on its button.
const limits = {};

const matches = (...texts) => texts.some((text) => text.toLowerCase().includes(query.toLowerCase()));
const badge = (text, note = "") => ({ text, note, kind: TONES[text] ?? "unknown" });
const publicTags = ({ tags }) =>
  Object.entries(tags)
    .filter(([key]) => !INTERNAL_TAG.test(key) && !(key === "coord" && isServer({ tags })))
    .map((tag) => tag.join("="));
const inState = ({ since_ms: since }) => `for ${duration(Math.max(1000, since))}`;
const isMaintenance = ({ Type }) => Type === "maintenance";
// A check's output is only there to be read, so its tabs and its kind of line ends need no escapes.
const asProse = (text) => text.replaceAll("\t", "  ").replaceAll("\r\n", "\n");
const onlyReadable = (things) => `Only ${things} that your token may read are shown.`;
const instanceName = ({ ServiceID, Node }) => `${brief(ServiceID, 40)} on ${brief(Node, 40)}`;

// Counts the servers in Raft's configuration. The result is undefined while the page does not have the configuration.
function cellState() {
  const servers = current("raft")?.Servers.slice().sort((a, b) => ORDER.compare(a.Node, b.Node));
  if (!servers?.length) return undefined;
  const voters = servers.filter(({ Voter }) => Voter);
  const quorum = Math.floor(voters.length / 2) + 1;
  const leader = servers.find(({ Leader, Health }) => Leader && Health !== "unreachable" && Health !== "no-leader");
  const running = voters.filter(({ Health }) => ["healthy", "no-leader", "catching-up"].includes(Health)).length;
  const spare = voters.filter(({ Health }) => Health === "healthy").length - quorum;
  // In a cell without a leader, a server that hears no leader is not at fault.
  const sick = servers.filter(({ Health }) => Health !== "healthy" && (Health !== "no-leader" || leader));
  return { servers, voters, quorum, leader, running, spare, sick };
}

const tolerance = ({ spare }) => (spare > 0 ? `can lose ${count(spare, "server")}` : "cannot lose a server");
const sickServers = () => cellState()?.sick ?? [];

// Returns the dead or suspect members, except the servers that are listed as part of their cell.
function failedMembers(state) {
  const servers = sickServers().map(({ Node }) => Node);
  return membersIn(state).filter(({ name }) => !servers.includes(name));
}

// Returns the checks that do not pass, the critical ones first.
function failingChecks() {
  const rank = (check) => (isMaintenance(check) ? 2 : check.Status === "critical" ? 0 : 1);
  return [...(current("checks") ?? [])].sort(
    (a, b) => rank(a) - rank(b) || ORDER.compare(a.ServiceName + a.Node, b.ServiceName + b.Node),
  );
}

// Fills a card with the first of its items. During a search, a card without a match or a note is hidden.
function showCard(id, items, toRows, { isShown = true, note = "", empty = "" } = {}) {
  const shown = items.slice(0, limits[id] ?? ROWS_AT_FIRST);
  const isCut = shown.length < items.length;
  $(`${id}-card`).hidden = !isShown || (query !== "" && items.length === 0 && !note);
  fillTable(id, shown.flatMap(toRows));
  const summary = isCut
    ? `Showing ${number(shown.length)} of ${number(items.length)}.`
    : items.length || note
      ? ""
      : empty;
  setText($(`${id}-note`), joined([summary, note], " "));
  $(`${id}-more`).hidden = !isCut;
}

function showTile(id, value, note = "", tone = "") {
  const tile = $(`${id}-tile`);
  tile.hidden = !value;
  tile.className = tone;
  setText(tile.children[1], value || "");
  setText(tile.children[2], note);
}

function showFailing() {
  const addressOf = (name) => members().find((member) => member.name === name)?.addr;
  const servers = sickServers().map(({ Node: name, Health: health }) => [
    { text: health === "unreachable" ? "down" : "sick", kind: health === "unreachable" ? "bad" : "warn" },
    { text: brief(name), note: joined(["server of the cell", addressOf(name)]), find: name },
    `The server ${Object.hasOwn(SERVER_STATES, health) ? SERVER_STATES[health] : `reports ${health}`}.`,
  ]);
  const silent = [...failedMembers("dead"), ...failedMembers("suspect")].map((member) => [
    badge(member.state),
    { text: brief(member.name), note: joined([member.addr, ...publicTags(member)]), find: member.name },
    `The member does not answer probes, and has been ${member.state} ${inState(member)}.`,
  ]);
  const excluded = exclusions().map((exclusion) => [
    { text: exclusion.reason, kind: "warn" },
    { text: brief(exclusion.name), note: joined([addressOf(exclusion.name)]), find: exclusion.name },
    `The member has been excluded from the steady view ${inState(exclusion)}: ${exclusion.cause}.`,
  ]);
  const checks = failingChecks().map((check) => [
    badge(isMaintenance(check) ? "maint." : check.Status),
    {
      text: check.ServiceID ? instanceName(check) : `node ${brief(check.Node)}`,
      note: joined([
        check.ServiceName && `service ${brief(check.ServiceName)}`,
        `check ${brief(check.Name || check.CheckID)}`,
      ]),
      find: check.ServiceName || check.Node,
    },
    { text: asProse(check.Output.trim() || check.Notes || "The check has no output."), kind: "output" },
  ]);
  silent.push(...excluded);
  // Many dead members must not push the first checks out of sight.
  const all = [...servers, ...silent.slice(0, 4), ...checks, ...silent.slice(4)];
  const found = all.filter(([, { text, note }, detail]) => matches(text, note, detail.kind ? detail.text : ""));
  showCard("failing", found, (cells) => ({ cells }), { isShown: found.length > 0 });
}

// A node always reports a leader, by default the member with the highest name. That matters only in an election.
function describeElection() {
  const { leader: view, node } = current("status")?.cluster ?? {};
  if (!view || !members().some(({ name, tags }) => name === node && "election" in tags)) return "";
  const result = !view.leader
    ? "there is no leader at the moment"
    : view.basis?.quorum
      ? `a majority has elected ${brief(view.leader)} as the leader`
      : `${brief(view.leader)} is the leader in this node's view`;
  return `Election by ${view.algorithm}: ${result}.`;
}

function showMembers() {
  const rank = ({ name, state }) => ({ dead: 0, suspect: 1, left: 4 })[state] ?? (name === ownName() ? 2 : 3);
  const notes = (member) => [
    member.addr !== member.name && member.addr,
    isServer(member) && "server of the cell",
    ...publicTags(member),
  ];
  const found = members().filter((member) => matches(member.name, member.state, joined(notes(member))));
  const roundTrip = ({ name, state, rtt_us: rtt }) =>
    name === ownName() ? `this ${IS_NODE ? "node" : "server"}` : rtt === null || state !== "alive" ? "" : latency(rtt);
  showCard(
    "members",
    found.sort((a, b) => rank(a) - rank(b)),
    (member) => ({
      cells: [
        { text: brief(member.name), note: joined(notes(member)) },
        roundTrip(member),
        badge(member.state, inState(member)),
      ],
    }),
    { isShown: !!current("status") },
  );
  setText($("election"), describeElection());
  const [alive, dead, suspect, left] = ["alive", "dead", "suspect", "left"].map((state) => membersIn(state).length);
  const note = joined(
    [dead && `${number(dead)} dead`, suspect && `${number(suspect)} suspect`, left && `${number(left)} left`],
    ", ",
  );
  showTile(
    "members",
    current("status") && `${number(alive)} of ${number(alive + dead + suspect)}`,
    joined(["alive", note], "; "),
    dead + suspect ? "warn" : "",
  );
}

function showServices() {
  const listed = current("services") ?? [];
  // Only the status has the services whose nodes are all dead. The list is newer, and may have one of them again.
  const isLost = ({ name, count: total }) => total === 0 && !listed.some((it) => it.name === name);
  const all = [...(current("status")?.services.filter(isLost) ?? []), ...listed];
  const tone = ({ healthy, count: total }) => (!healthy ? "bad" : healthy === total ? "good" : "warn");
  const share = ({ healthy, count: total }) => (total ? healthy / total : -1);
  const health = ({ healthy, count: total }) =>
    total ? `${number(healthy)} of ${number(total)} healthy` : "its nodes are dead";
  // Without the status, the page cannot tell whether the token covers all services.
  const isFiltered = !!current("services") && (current("status")?.hides_services || isDenied(errors.status));
  const found = all
    .filter(({ name, tags }) => matches(name, ...tags))
    .sort((a, b) => share(a) - share(b));
  const searched = searchedService();
  // The node lists the healthiest instances first.
  const instances = (current("instances") ?? [])
    .filter(({ name }) => name.toLowerCase() === query.toLowerCase())
    .reverse();
  const items = searched ? [searched, ...instances, ...found.filter((it) => it !== searched)] : found;
  showCard(
    "services",
    items,
    (it) =>
      it.id === undefined
        ? {
            cells: [
              { text: brief(it.name), note: brief(it.tags.join(", ")), find: it.name },
              { text: health(it), kind: tone(it) },
            ],
          }
        : {
            kind: "instance",
            cells: [
              {
                text: instanceName({ ServiceID: it.id, Node: it.node }),
                note: `${it.address.includes(":") ? `[${it.address}]` : it.address}:${it.port}`,
              },
              badge(it.health),
            ],
          },
    { isShown: all.length > 0 || isFiltered, note: isFiltered ? onlyReadable("services") : "" },
  );
  const [healthy, total] = ["healthy", "count"].map((field) => all.reduce((sum, service) => sum + service[field], 0));
  const worst = ["bad", "warn"].find((it) => all.some((service) => tone(service) === it));
  showTile(
    "services",
    total && `${number(healthy)} of ${number(total)}`,
    // The catalog drops the services of a dead member, so the total alone would look reassuring.
    joined(
      [
        `healthy, in ${count(all.length, isFiltered ? "readable service" : "service")}`,
        membersIn("dead").length && "dead members not counted",
      ],
      "; ",
    ),
    worst,
  );
}

function showCell() {
  const cell = cellState();
  const role = (server) => (server === cell.leader ? "Raft leader" : server.Voter ? "voter" : "learner");
  const state = (server) => {
    const health = server.Health;
    if (health === "no-leader" && !cell.leader) return { text: "waits for a quorum", kind: "unknown" };
    return {
      text: health.replace("no-leader", "cut off").replace("-", " "),
      kind: { healthy: "good", unreachable: "bad" }[health] ?? "warn",
    };
  };
  const servers = cell?.servers.filter(({ Node, Address }) => matches(Node, Address));
  showCard(
    "servers",
    servers ?? [],
    (server) => ({
      cells: [{ text: brief(server.Node), note: joined([role(server), server.Address]) }, state(server)],
    }),
    { isShown: !!cell },
  );
  setText($("quorum"), cell ? `the quorum is ${cell.quorum} of ${count(cell.voters.length, "voter")}` : "");
  if (!cell) return showTile("cell", errors.raft && !isDenied(errors.raft) && "unknown", "no answer", "bad");
  const note = cell.leader ? `working; ${tolerance(cell)}` : `working; ${cell.quorum} are needed`;
  showTile(
    "cell",
    `${cell.running} of ${cell.voters.length}`,
    note,
    !cell.leader ? "bad" : sickServers().length ? "warn" : "",
  );
}

// A session without a name is known by its ID. The names of `kv-demo lock` already contain the host.
const sessionName = ({ Name, Node, Session, ID }) =>
  `${brief(Name || Session || ID, 80)}${Name.includes(" on ") || !Node ? "" : `, at ${brief(Node, 40)}`}`;
const age = ({ ForMs, OrLonger }) => (ForMs === undefined ? "" : `${OrLonger ? "over " : ""}${duration(ForMs)}`);

// Returns a row for each session that holds a lock or waits for it. The first row also names the lock.
function lockRows({ Key, Value, Holders, Held, Line, Waiting, IsShared }) {
  const part = (note) => (session) => [{ text: sessionName(session), note }, age(session)];
  const rest = (left, what) => (left > 0 ? [[`and ${number(left)} more ${what}`, ""]] : []);
  const parts = [
    ...(Held ? [] : [[{ text: "nobody", note: "The lock delay runs after the last holder's session has ended." }, ""]]),
    ...Holders.map(part(IsShared ? "holds a read lock" : "holds the lock")),
    ...rest(Held - Holders.length, "readers"),
    ...Line.map(part("waits in the queue")),
    ...rest(Waiting - Line.length, "in the queue"),
  ];
  return parts.map((cells, index) =>
    index
      ? { kind: "further", cells: ["", ...cells] }
      : { cells: [{ text: brief(Key), note: brief(Value), find: Key }, ...cells] },
  );
}

// Returns a warning for data of a cell that has no leader, because another server may have newer data.
const staleWarning = () =>
  cellState() && !cellState().leader ? "The cell has no Raft leader, so this may be out of date." : "";

function showLocks() {
  const { Locks: locks = [], LeftOut: leftOut = 0, HidesKeys: isFiltered } = current("locks") ?? {};
  const found = locks.filter(({ Key, Holders, Line }) => matches(Key, ...[...Holders, ...Line].map(sessionName)));
  const note = errors.locks
    ? `The locks are not visible. ${errors.locks.message}`
    : joined(
        [
          leftOut &&
            `The cell omits ${count(leftOut, "further lock")}. Search for the key of a lock to see its holder.`,
          isFiltered && onlyReadable("the locks of keys"),
          (found.length || query === "") && staleWarning(),
        ],
        " ",
      );
  showCard("locks", found, lockRows, { isShown: !!(data.locks || errors.locks), note, empty: "No lock is held." });
  const waiting = locks.reduce((sum, { Waiting }) => sum + Waiting, 0);
  showTile(
    "locks",
    current("locks") && (isFiltered ? "unknown" : number(locks.length + leftOut)),
    joined(
      [
        isFiltered ? `your token can see ${number(locks.length + leftOut)}` : "in use",
        waiting && `${count(waiting, "session")} waiting`,
      ],
      "; ",
    ),
  );
}

function showRedis() {
  const [redis, { Queues: queues = [], LeftOut: leftOut = 0 } = {}] = [current("redis"), current("queues")];
  showCard(
    "queues",
    queues.filter(({ Key }) => matches(Key)),
    (queue) => {
      const blocked = queue.Waiting.map(({ Node, Clients }) => `${number(Clients)} at ${brief(Node, 22)}`).join(", ");
      const note = joined([queue.Db && `database ${queue.Db}`, blocked && `blocked clients: ${blocked}`], "; ");
      return { cells: [{ text: brief(queue.Key), note }, number(queue.Length), age(queue)] };
    },
    {
      isShown: !!(redis?.Keys || redis?.Commands || queues.length),
      note: errors.queues
        ? `The lists are not visible. ${errors.queues.message}`
        : joined(
            [
              leftOut && `The cell omits ${count(leftOut, "further list")}.`,
              current("locks")?.HidesKeys && onlyReadable("lists"),
            ],
            " ",
          ),
    },
  );
  setText(
    $("redis"),
    !redis
      ? ""
      : `${count(redis.Keys, "key")} in ${size(redis.Bytes)} of ${size(redis.MaxBytes)} (${redis.Policy}). ` +
          `${brief(redis.Node)} has ${count(redis.Clients, "client")} and runs ${count(redis.CommandsPerSecond, "command")} per second.`,
  );
  fillTable(
    "slowest",
    (redis?.Slowest ?? []).map(({ Command, TookUs, At }) => ({
      cells: [brief(Command), latency(TookUs), ago(Date.now() - At * 1000)],
    })),
  );
}
