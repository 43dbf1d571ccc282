// Draws a node's links, and lists how long its recent writes took to spread.

const isGone = ({ state }) => state === "dead" || state === "left";
const net = $("net");
const dots = new Map();
let chosen = null;
let laid = "";

function shape(kind, attributes, parent) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", kind);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return parent.appendChild(element);
}

// Returns short labels. A prefix that all names share is left out, because there is little room.
function labels(names) {
  let length = 0;
  while (names.length > 1 && names.every((name) => length < name.length && name[length] === names[0][length]))
    length += 1;
  const start = names[0].slice(0, length).search(/[^.:/_-]*$/);
  const rest = (name) => (start > 3 ? `…${name.slice(start)}` : name);
  return names.map((name) => (rest(name).length > 18 ? `${rest(name).slice(0, 17)}…` : rest(name)));
}

// Places the members around the node, in as many rings as are needed to keep the dots apart.
function places(count, width, height) {
  const [across, down] = [width / 2 - 46, height / 2 - 26];
  const rings = Math.min(5, Math.ceil((count * 13) / (2 * Math.PI * Math.min(across, down))));
  // The picture is wider than high, so one or two members stand beside the node and not above and below it.
  const start = count === 1 ? 0 : count % 2 ? -Math.PI / 2 : Math.PI / count - Math.PI / 2;
  const steps = Math.ceil(count / rings) * rings;
  return Array.from({ length: count }, (_, index) => {
    const angle = start + (2 * Math.PI * index) / steps;
    const reach = 1 - 0.16 * (index % rings);
    return { x: width / 2 + across * reach * Math.cos(angle), y: height / 2 + down * reach * Math.sin(angle) };
  });
}

function collide(texts, spots) {
  const near = (a, b) =>
    Math.abs(spots[a].y - spots[b].y) < 15 &&
    Math.abs(spots[a].x - spots[b].x) < 3.6 * (texts[a].length + texts[b].length);
  return texts.length > 40 || texts.some((_, a) => texts.some((_, b) => a < b && near(a, b)));
}

function layOut(own, others) {
  const width = net.clientWidth;
  // Up to two others stand in a line with this node.
  const height = others.length < 3 ? 120 : Math.round(Math.min(width, Math.max(240, width * 0.62)));
  const key = JSON.stringify([width, own, others]);
  if (key === laid || width === 0) return;
  laid = key;
  dots.clear();
  net.replaceChildren();
  net.setAttribute("viewBox", `0 0 ${width} ${height}`);
  const names = [own, ...others];
  const spots = [{ x: others.length === 1 ? 46 : width / 2, y: height / 2 }, ...places(others.length, width, height)];
  const texts = labels(names);
  const radius = others.length > 60 ? 3.5 : 6;
  net.classList.toggle("crowd", others.length > 60);
  const isCrowded = collide(texts, spots);
  // Later elements cover earlier elements, so all lines are created before the dots.
  const groups = names.map((name) => ({ name, line: shape("g", {}, net) }));
  groups.forEach(({ name, line }, index) => {
    const { x, y } = spots[index];
    if (index > 0) shape("line", { x1: spots[0].x, y1: spots[0].y, x2: x, y2: y }, line);
    const dot = shape("g", {}, net);
    shape("circle", { cx: x, cy: y, r: index === 0 ? 9 : radius }, dot);
    shape(
      "path",
      { d: `M${x - radius} ${y - radius}l${2 * radius} ${2 * radius}m0 ${-2 * radius}l${-2 * radius} ${2 * radius}` },
      dot,
    );
    if (!isCrowded) {
      // A name stands on the side of its dot where no link is.
      const text = shape("text", { y: y + (index === 0 ? 24 : y < spots[0].y - 1 ? -11 : 20) }, dot);
      setText(text, texts[index]);
      const half = text.getComputedTextLength() / 2 + 2;
      text.setAttribute("x", Math.min(Math.max(x, half), width - half));
    }
    dots.set(name, { x, y, dot, line });
  });
}

function draw({ cluster, links, behind }) {
  const others = cluster.members.filter(({ name }) => name !== cluster.node);
  layOut(
    cluster.node,
    others.map(({ name }) => name),
  );
  for (const { name, state, reach } of cluster.members) {
    const place = dots.get(name);
    if (!place) continue;
    const kinds = [
      name === cluster.node ? "own" : "",
      { dead: "down", left: "left", suspect: "suspect" }[state] ?? "",
      behind.includes(name) ? "behind" : "",
      name === chosen ? "chosen" : "",
    ];
    place.dot.setAttribute("class", kinds.join(" ").trim());
    place.line.setAttribute("class", reach === "datagrams and streams" ? "" : "part");
    const isLinked = links.length === 0 || links.includes(name);
    place.line.setAttribute("display", isLinked && !isGone({ state }) ? "inline" : "none");
  }
}

// Selects the nearest dot, because a finger cannot hit a dot of this size.
function choose(event) {
  const box = net.getBoundingClientRect();
  const far = ({ x, y }) => Math.hypot(event.clientX - box.left - x, event.clientY - box.top - y);
  const [name, place] = [...dots].reduce(
    (best, dot) => (far(dot[1]) < far(best[1]) ? dot : best),
    [null, { x: 1e6, y: 1e6 }],
  );
  chosen = place && far(place) < 30 ? name : null;
  render();
}

function caption({ cluster, links, behind }) {
  const member = cluster.members.find(({ name }) => name === chosen);
  if (!member) {
    const lines = links.length
      ? "Lines are the links of this node. The page of another node shows the links of that node."
      : "This node sends to members at random, so a line leads to every live member.";
    const gone = cluster.members.some(isGone)
      ? " A cross is a dead member, and a dotted ring is a member that has left."
      : "";
    return `${lines}${gone} A hollow dot may lack a write of this node. Point at a dot to see its name.`;
  }
  const words = [member.name, member.addr, `${member.state} for ${duration(member.since_ms)}`];
  if (member.rtt_us !== null) words.push(`round trip ${latency(member.rtt_us)}`);
  if (member.reach !== "datagrams and streams") words.push(`reached by ${member.reach}`);
  if (behind.includes(chosen)) words.push("may lack a write of this node");
  return words.join(" · ");
}

function showGossip() {
  const status = current("status");
  $("gossip").hidden = !status?.store || query !== "";
  if ($("gossip").hidden || !$("gossip").open) return;
  draw(status);
  setText($("net-note"), caption(status));
  const spread = ({ took_us: took, members: total, heard_by: heard }) =>
    total === 0 ? "no other nodes" : took === null ? `${heard} of ${total} so far` : latency(took);
  const writes = status.store.writes.slice(0, 8);
  fillTable(
    "writes",
    writes.map((write) => ({ cells: [brief(write.key), ago(status.now_ms - write.at_ms), spread(write)] })),
  );
  setText(
    $("writes-note"),
    status.hides_keys
      ? onlyReadable("keys")
      : writes.length
        ? ""
        : "No client has written at this node since it started.",
  );
}

net.addEventListener("pointermove", choose);
net.addEventListener("click", choose);
net.addEventListener("pointerleave", (event) => event.pointerType === "mouse" && choose(event));
