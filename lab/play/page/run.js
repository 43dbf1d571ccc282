// What is shown: a plan that two clusters play, or what an experiment recorded; and what is done to it.

const $ = (id) => document.getElementById(id);
const MODES = ["classic", "matching"];
const FIRST = "do=write.1@0";
const LEAD = $("lead").innerHTML;

const page = {
  plan: readPlan(FIRST),
  panels: [],
  scene: null,
  /** Microseconds since the beginning: what is shown, and how far all clusters are. */
  time: 0,
  reached: 0,
  /** Milliseconds to which they were told to go: some may be there already. */
  asked: 0,
  isPlaying: true,
  /** Number of presses of Step that have not been carried out yet. */
  pendingSteps: 0,
  isReady: false,
  recorded: JSON.parse($("data").textContent),
  /** What brings back what was shown before, the latest last. */
  past: [],
  /** Whether it is a picture of the guide, in which nobody has done anything. */
  isPicture: false,
  /** Below the title, unless the usual. */
  said: "",
};

/** Starts the clusters of a plan, and shows them from `time` on. What cannot be played changes nothing. */
function open(plan, time = 0) {
  let stages;
  try {
    stages = MODES.map((mode) => new Stage(planText(plan), mode));
  } catch ({ message }) {
    if (!page.panels.length) open(readPlan(FIRST));
    keepLink();
    fillForm(page.plan);
    say(`This address cannot be played, so something else runs here. ${message}.`);
    return;
  }
  page.panels.forEach(({ stage }) => stage?.close());
  if (plan.topology !== page.plan.topology || plan.nodes !== page.plan.nodes) names = null;
  Object.assign(page, { plan, isReady: false, isPicture: false });
  if (page.recorded) $("recorded").value = "live";
  say(page.recorded ? "A simulation with the settings below runs here now. Click a member or a line to break it." : "");
  show(MODES.map((mode, index) => new Panel(mode, new Film(Number(plan.nodes)), stages[index])));
  Object.assign(page, { time, reached: 0, asked: 0 });
  keepLink();
}

/** What the address says. */
function openAddress() {
  const index = location.hash.match(/^#recorded=(\d+)$/)?.[1];
  if (page.recorded?.networks[index]) replay(index);
  else if (location.hash.length > 1) open(readPlan(location.hash));
  else if (page.recorded?.networks.length) replay(0);
  else open(readPlan(FIRST));
}

/** Shows what an experiment recorded on one of its networks. */
function replay(index) {
  const { title, plan, names: given, runs, has_file_delays: hasFileDelays } = page.recorded.networks[index];
  page.panels.forEach(({ stage }) => stage?.close());
  names = given;
  page.plan = readPlan(plan);
  const panels = runs.map((run) => {
    const film = new Film(Number(page.plan.nodes));
    film.add(Uint32Array.from(run.film));
    return new Panel(run.mode, film, null, run);
  });
  page.plan.do = `write.${panels[0].film.scenes[0].writer + 1}@0`;
  show(panels);
  // The plan has a substitute for such delays, which applies only once the network runs here.
  if (hasFileDelays) $("delay").add(new Option("of the file", page.plan.delay, false, true));
  const reached = Math.max(...panels.map(({ film }) => film.end()));
  Object.assign(page, { time: 0, reached, isReady: true, isPicture: false });
  say(`Recorded: ${title}. Click a member or a line to break it: then the same network runs here.`);
  $("recorded").value = index;
  history.replaceState(null, "", `#recorded=${index}`);
}

/** The line below the title; without words the usual ones. */
function say(words) {
  page.said = words;
  if (words) $("lead").textContent = words;
  else $("lead").innerHTML = LEAD;
}

/** There, what to do next, until that is done. */
function hint(words) {
  if (words) $("lead").textContent = words;
  else say(page.said);
}

function show(panels) {
  const chosen = page.panels[0]?.chosen ?? -1;
  page.panels = panels;
  $("adjusted").textContent = "";
  $("panels").replaceChildren(...panels.map((panel) => panel.box));
  panels.forEach((panel) => {
    panel.chosen = chosen < panel.film.nodes ? chosen : -1;
    listenToPanel(panel);
  });
  page.scene = { places: { points: [], cities: [] }, links: [], cuts: cutsAt(page.plan, 0), stretch: stretched };
  layOut();
  panels.forEach((panel) => panel.draw(page.scene));
  strip.fit();
  fillForm(page.plan);
}

/** Links that members find are known once they have. */
function layOut() {
  const { plan, scene, panels } = page;
  const running = panels.find(({ mode, stage }) => stage && mode === "matching")?.stage;
  const stage = running ?? new Stage(planText({ ...plan, do: "" }), "classic");
  scene.links = stage.links();
  if (!running) stage.close();
  scene.places = placesOf({ ...plan, nodes: Number(plan.nodes) }, scene.links);
  panels.forEach((panel) => panel.fit());
}

function keepLink() {
  if (page.panels[0].stage) history.replaceState(null, "", `#${planText(page.plan)}`);
}

// What is done -------------------------------------------------------------------------------------------------------

/** Has something done now. What had happened after the time that is shown never did. */
function act(what) {
  closeMenu();
  remember();
  const now = Math.ceil(page.time / 1000);
  const acts = actsOf(page.plan);
  const kept = acts.filter((act) => act.at <= now);
  // Clusters cannot go back, nor forget what they were told to do.
  const goesOn = page.panels[0].stage && page.reached <= now * 1000 && kept.length === acts.length;
  const at = goesOn ? Math.max(now, page.asked) : now;
  const text = `${what}@${at}`;
  const plan = withActs(page.plan, [...kept, { text }]);
  if (goesOn) {
    page.panels.forEach(({ stage }) => stage.act(text));
    Object.assign(page, { plan, isPicture: false });
    keepLink();
    // What is done now has happened when the next millisecond has.
    page.time = at * 1000 + 1;
  } else {
    open(plan, at * 1000);
  }
  go(true);
}

/** Before something else is shown: what is shown can be brought back. Pictures of the guide can be had there. */
function remember(isNext = false) {
  if (!(page.isPicture && isNext)) page.past.push(restorer());
}

/** A function that brings back what is shown now. */
function restorer() {
  const { plan, time, panels } = page;
  const recorded = $("recorded").value;
  return panels[0].stage ? () => open(plan, time) : () => replay(recorded);
}

/** Another cluster in the place of this one. */
function openNext(plan) {
  remember(true);
  choose(-1);
  open(plan);
  go(true);
}

/** Brings back what was shown before; of an address from elsewhere, what was done last. */
function undo() {
  closeMenu();
  const acts = actsOf(page.plan).slice(0, -1);
  if (page.past.length) page.past.pop()();
  else if (acts.length) open(withActs(page.plan, acts), acts.at(-1).at * 1000);
  go(true);
}
