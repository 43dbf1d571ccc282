// What stands around the panels: the legend, the settings, the link.

const SIGNS = {
  has: '<circle cx="15" cy="9" r="7" fill="currentColor"/>',
  not: '<circle cx="15" cy="9" r="6.5" fill="none" stroke="currentColor" stroke-width="1.5"/>',
  brings: '<path d="M2 9H28" stroke="currentColor" stroke-width="3"/>',
  wasted: '<path d="M2 9H28" stroke="currentColor" stroke-width="1.5" stroke-dasharray="4 4"/>',
  down: '<circle cx="15" cy="9" r="6.5" fill="none" stroke="var(--alarm)" stroke-width="1.5"/><path d="M11 5l8 8m0-8l-8 8" stroke="var(--alarm)" stroke-width="1.5"/>',
  still: '<circle cx="15" cy="9" r="6.5" fill="none" stroke="currentColor" stroke-width="1.5"/><path d="M13 6v6m4-6v6" stroke="currentColor" stroke-width="2"/>',
  knows: '<circle cx="15" cy="9" r="3" fill="var(--alarm)"/>',
  cut: '<path d="M2 9H28" stroke="var(--alarm)" stroke-width="1.5" stroke-dasharray="3 5"/>',
};

/** Four things at first; more only once they are there to be seen. */
function showLegend() {
  const films = page.panels.map(({ film }) => film);
  const entries = [["has", "has the message"], ["not", "has not"], ["brings", "a copy that brings it"], ["wasted", "a copy for nothing"]];
  if (films.some(({ deaths }) => deaths.size)) entries.push(["down", "down"]);
  if (films.some(({ state }) => state.includes(STILL))) entries.push(["still", "stands still"]);
  if (films.some(({ mourned }) => [...mourned.values()].some(({ size }) => size))) entries.push(["knows", "takes somebody for dead"]);
  if (!page.scene.cuts.isEmpty) entries.push(["cut", "cut"]);
  const signs = entries.map(([sign]) => sign).join();
  if ($("legend").dataset.signs === signs) return;
  $("legend").dataset.signs = signs;
  $("legend").replaceChildren(
    ...entries.map(([sign, text]) => {
      const item = element("li", "");
      item.innerHTML = `<svg viewBox="0 0 30 18" aria-hidden="true">${SIGNS[sign]}</svg>`;
      item.append(text);
      return item;
    }),
  );
}

/** The largest offered number of members that can all be neighbours of each other. */
const FULL_MAX = 64;

const CHOICES = {
  nodes: [[8, 8], [16, 16], [32, 32], [64, 64], [128, 128], [256, 256], [1024, 1024]],
  delay: [["none", "none"], ["uniform:1", "1 ms"], ["uniform:10", "10 ms"], ["uniform:50", "50 ms"], ["thesis", "25 and 250 ms"], ["regions", "of the world"]],
  loss: [["0", "none"], ["0.01", "1 %"], ["0.05", "5 %"], ["0.2", "20 %"]],
};

/** Shows a plan's settings, also those that the page does not offer, and those that were changed under way. */
function fillForm(plan) {
  const isMap = plan.delay === "regions" && plan.topology === "auto";
  for (const [name, choices] of Object.entries(CHOICES)) {
    const change = actsOf(plan).findLast(({ text }) => text.startsWith(`${name}.`));
    const given = change ? change.text.slice(name.length + 1).split("@")[0] : plan[name];
    const all = choices.some(([value]) => String(value) === given) ? choices : [...choices, [given, name === "loss" && given > 0 ? `${Number((100 * given).toPrecision(6))} %` : given]];
    $(name).replaceChildren(...all.map(([value, text]) => new Option(text, value)));
    $(name).value = given;
  }
  const topology = isMap ? "map" : plan.topology;
  const isOffered = [...$("topology").options].some((option) => option.value === topology);
  $("topology").querySelector("[value=listed]").hidden = isOffered;
  $("topology").value = isOffered ? topology : "listed";
}

/** The same network from its beginning, with the loss and the delay that it has now. */
function anew() {
  return { ...page.plan, loss: $("loss").value, delay: $("delay").value, do: FIRST.slice(3) };
}

/** Another network is another cluster; loss and delay change under way. */
function change(event) {
  const { id, value } = event.target;
  if (id === "loss" || (id === "delay" && value !== "regions" && page.plan.delay !== "regions")) {
    act(`${id}.${value}`);
    return;
  }
  const plan = { ...anew(), [id]: value };
  const adjustments = id === "topology" ? fitToTopology(plan) : id === "nodes" ? fitToMembers(plan) : [];
  openNext(plan);
  $("adjusted").textContent = adjustments.join(" ");
}

/** Changes the settings that do not suit the chosen network. Returns a sentence for each change. */
function fitToTopology(plan) {
  const adjustments = [];
  const adjust = (name, value, sentence) => {
    plan[name] = value;
    adjustments.push(sentence);
  };
  if (plan.topology === "map") {
    Object.assign(plan, { topology: "auto", delay: "regions" });
    if (plan.nodes > 256) adjust("nodes", "64", "The map has no room for so many members, so there are now 64.");
  } else if (plan.delay === "regions") {
    adjust("delay", USUAL.delay, "The members have left their cities, so the delay is now 10 ms.");
  }
  if (plan.topology === "full" && plan.nodes > FULL_MAX) {
    adjust("nodes", String(FULL_MAX), `“All with all” takes at most ${FULL_MAX} members, so there are now ${FULL_MAX}.`);
  }
  if (plan.topology === "hypercube" && !Number.isInteger(Math.log2(plan.nodes))) {
    adjust("nodes", USUAL.nodes, `A hypercube needs a power of two, so there are now ${USUAL.nodes} members.`);
  }
  return adjustments;
}

/** Changes the network if it cannot have the chosen number of members. Returns a sentence for the change. */
function fitToMembers(plan) {
  const isListed = plan.topology.includes(".");
  if (!isListed && !(plan.topology === "full" && plan.nodes > FULL_MAX)) return [];
  plan.topology = "hypercube";
  const reason = isListed ? `The listed links are for ${page.plan.nodes}` : `“All with all” takes at most ${FULL_MAX}`;
  return [`${reason} members, so the network is now a hypercube.`];
}

async function share() {
  keepLink();
  try {
    await navigator.clipboard.writeText(location.href);
    $("share").textContent = "Copied";
  } catch {
    // Pages from a disk may not write there; the address bar has the same.
    $("share").textContent = "See the address";
  }
  setTimeout(() => {
    $("share").textContent = "Copy link";
  }, 2000);
}
