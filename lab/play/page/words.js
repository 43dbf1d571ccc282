// Figures and states in words.

function span(micros) {
  const ms = micros / 1000;
  if (ms >= 1000) return `${(ms / 1000).toFixed(ms < 9950 ? 1 : 0)} s`;
  return `${ms < 10 && ms % 1 ? ms.toFixed(1) : Math.round(ms)} ms`;
}

function element(name, text, kind = "") {
  const made = document.createElement(name);
  made.textContent = text;
  if (kind) made.className = kind;
  return made;
}

function counted(copies) {
  return `${copies} ${copies === 1 ? "copy" : "copies"}`;
}

/** The sentence above the panels, in parts: who won, by how much, and who died. */
function outcome(panels) {
  if (!panels[0].film.message) return [element("span", "Nobody has written a message yet.")];
  const told = [...panels].sort(({ film: a }, { film: b }) => (a.whole?.took ?? Infinity) - (b.whole?.took ?? Infinity) || b.informed - a.informed);
  const parts = told.map(({ mode, film }, index) => {
    const part = element("span", "");
    part.append(element("b", mode, mode), ` ${outcomeOf(film, index === 0)}`, element("i", sinceThen(film)), index < told.length - 1 ? "; " : ".");
    return part;
  });
  const { deaths, state } = panels[0].film;
  const [dead] = [...deaths.keys()].slice(-1);
  const still = state.lastIndexOf(STILL);
  if (!panels[0].stage) return parts;
  if (dead !== undefined) parts.push(element("span", ` ${deathOf(panels, dead)}`));
  else if (still >= 0) parts.push(element("span", ` ${stillnessOf(panels, still)}`));
  return parts;
}

function outcomeOf({ whole, informed, running }, isFirst) {
  if (!whole) return `has told ${informed} of ${running}`;
  if (isFirst) return `told all ${whole.members} in ${span(whole.took)} with ${counted(whole.copies)}`;
  return `took ${span(whole.took)} and ${counted(whole.copies)}`;
}

/** What was sent although all had the message. A phone has no room for it. */
function sinceThen({ whole, copies }) {
  return whole && copies > whole.copies ? `, then ${copies - whole.copies} more` : "";
}

function deathOf(panels, who) {
  const name = nameOf(who);
  const took = panels.map(({ film }) => film.deaths.get(who)?.took ?? null);
  if (!took.includes(null)) return `${name} died: after ${span(Math.max(...took))} all know.`;
  const [knowing, others] = panels.map(({ film }) => [film.mournersOf(who), film.running]).sort(([a], [b]) => a - b)[0];
  return knowing ? `${name} died: ${knowing} of ${others} know.` : `${name} died, and nobody knows yet.`;
}

/** Who stands still answers no probe. */
function stillnessOf(panels, who) {
  const knowing = Math.min(...panels.map(({ film }) => film.mournersOf(who)));
  return `${nameOf(who)} stands still: ${knowing || "no"} other${knowing === 1 ? " takes" : "s take"} it for dead.`;
}

let names = null;

function nameOf(node) {
  return names?.[node] ?? `Node${node + 1}`;
}

/** A member's story, as far as it goes. */
function storyOf(film, node) {
  const name = nameOf(node);
  if (film.state[node] === DOWN) return `${name} is down.`;
  const still = film.state[node] === STILL ? " It stands still." : "";
  const at = film.heardAt[node];
  if (at < 0) return `${name} has not heard.${still}`;
  if (node === film.scene().writer) return `${name} wrote the message.${still}`;
  if (film.from[node] < 0) return `${name} heard after ${span(at - film.scene().at)}.`;
  const hops = film.hops[node];
  const way = hops > 1 ? `, ${hops} hops from ${nameOf(film.scene().writer)}` : "";
  return `${name} heard after ${span(at - film.scene().at)} from ${nameOf(film.from[node])}${way}.${still}`;
}
