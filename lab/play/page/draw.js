// A panel: members and links, and what flies between them. Only what flies is drawn anew in each frame.

/** So long a copy can be seen after it arrived, on the stretched clock. */
const TRAIL = 0.4;
const LOST_AFTER_US = 8000;
/** With more links than this only those are drawn that brought the message. */
const LINKS_MAX = 700;
/** On the screen, in its own dots: a member's least size, that of one who has a number, and the least that holds one. */
const [DOT_LEAST, NUMBERED, NUMBERED_LEAST] = [1.6, 11, 7.5];

/** How long ago a copy came to its end, on the stretched clock; a lost one soon does. */
function ageOf({ at, arrives }, now, stretch) {
  return stretch(now) - stretch(arrives === LOST ? at + LOST_AFTER_US : arrives);
}

const WAYS = { classic: "to random members, at ticks", matching: "along the links, at once" };

const colours = {};

function readColours() {
  const style = getComputedStyle(document.documentElement);
  const names = ["panel", "line", "ink", "soft", "faint", "on", "alarm", "classic", "matching", "thesis-classic", "thesis-matching"];
  for (const name of names) colours[name] = style.getPropertyValue(`--${name}`).trim();
}

class Panel {
  /** Without a stage it shows what was recorded; then `title` and `note` say which run. */
  constructor(mode, film, stage, { title = mode, note = WAYS[mode] } = {}) {
    Object.assign(this, { mode, film, stage, chosen: -1, knife: null });
    this.box = element("section", "", "panel");
    this.box.dataset.mode = mode;
    this.state = element("p", "", "state");
    this.view = element("div", "", "view");
    this.view.tabIndex = 0;
    this.view.setAttribute("role", "application");
    // From the lowest to the highest: links, what flies, members.
    this.layers = ["ground", "air", "front"].map(() => document.createElement("canvas"));
    this.view.append(...this.layers);
    this.box.append(element("h2", title, mode), element("span", ` ${note}`, "way"), this.state, this.view);
  }

  fit() {
    const width = this.view.clientWidth;
    const dots = window.devicePixelRatio || 1;
    this.scale = width / WIDTH;
    const height = Math.round(HEIGHT * this.scale);
    this.view.style.height = `${height}px`;
    [this.ground, this.air, this.front] = this.layers.map((layer) => {
      [layer.width, layer.height] = [Math.round(width * dots), Math.round(height * dots)];
      const pen = layer.getContext("2d");
      pen.setTransform(dots * this.scale, 0, 0, dots * this.scale, 0, 0);
      return pen;
    });
    this.shown = null;
  }

  /** How large members are: as on a wide screen, or larger where that could not be read and there is room. */
  size({ radius, spacing }) {
    return Math.max(radius, Math.min(0.42 * spacing, NUMBERED / this.scale), DOT_LEAST / this.scale);
  }

  draw(scene) {
    const changed = this.film.takeChanged();
    const { shown } = this;
    if (!changed || shown?.links !== scene.links || shown.cuts !== scene.cuts) {
      this.drawAll(scene);
    } else if (changed.length) {
      // Members that have received the message since then, not news of a death.
      this.drawWay(scene, changed.filter((node) => this.film.heardAt[node] > shown.at));
      this.drawCuts(scene);
      this.drawMembers(scene, changed);
    }
    this.shown = { links: scene.links, cuts: scene.cuts, at: this.film.at };
    this.drawAir(scene);
  }

  drawAll(scene) {
    const { ground, front, film } = this;
    const everybody = Array.from({ length: film.nodes }, (_, node) => node);
    ground.clearRect(0, 0, WIDTH, HEIGHT);
    front.clearRect(0, 0, WIDTH, HEIGHT);
    this.drawNetwork(scene);
    this.drawWay(scene, everybody);
    this.drawCuts(scene);
    this.drawMembers(scene, everybody);
    this.drawCities(scene);
  }

  /** Links that carry. */
  drawNetwork({ places: { points }, links, cuts }) {
    if (links.length > 2 * LINKS_MAX) return;
    const pen = this.ground;
    pen.beginPath();
    for (let i = 0; i < links.length; i += 2) {
      if (!cuts.has(links[i], links[i + 1])) join(pen, points[links[i]], points[links[i + 1]]);
    }
    pen.lineWidth = 1;
    pen.strokeStyle = colours.faint;
    pen.globalAlpha = Math.min(1, 90 / links.length + 0.15);
    pen.stroke();
    pen.globalAlpha = 1;
  }

  /** Links and pairs of members that are cut, in the place of the way that the message took along them before. */
  drawCuts({ places: { points }, links, cuts }) {
    if (cuts.isEmpty) return;
    const { ground: pen, film: { from } } = this;
    const [cut, way] = [new Path2D(), new Path2D()];
    const pairs = [...cuts.pairs];
    for (let i = 0; i < links.length && links.length <= 2 * LINKS_MAX; i += 2) {
      const [a, b] = [links[i], links[i + 1]];
      const isListed = (pair) => pair.includes(a) && pair.includes(b);
      if (cuts.has(a, b) && !cuts.pairs.some(isListed)) pairs.push([a, b]);
    }
    for (const [a, b] of pairs) {
      join(cut, points[a], points[b]);
      if (from[a] === b || from[b] === a) join(way, points[a], points[b]);
    }
    pen.lineWidth = 4;
    pen.strokeStyle = colours.panel;
    pen.stroke(way);
    pen.lineWidth = 1.5;
    pen.strokeStyle = colours.alarm;
    pen.setLineDash([3, 5]);
    pen.stroke(cut);
    pen.setLineDash([]);
  }

  /** The way that the message took to some members. */
  drawWay({ places: { points } }, nodes) {
    const pen = this.ground;
    const isTree = this.mode.endsWith("matching");
    pen.globalAlpha = (isTree ? 1 : 0.35) * (this.film.nodes > APART_MAX ? 0.3 : 1);
    pen.lineWidth = this.film.nodes > APART_MAX ? 0.7 : 2.4;
    pen.strokeStyle = colours[this.mode];
    this.line(pen, points, nodes);
    pen.globalAlpha = 1;
  }

  line(pen, points, nodes) {
    const { from } = this.film;
    pen.beginPath();
    for (const node of nodes) {
      if (from[node] < 0) continue;
      pen.moveTo(...points[from[node]]);
      pen.lineTo(...points[node]);
    }
    pen.stroke();
  }

  /** Those that look alike at once. */
  drawMembers({ places }, nodes) {
    const { film, front: pen } = this;
    const size = this.size(places);
    const alike = [[], [], []];
    for (const node of nodes) alike[film.state[node] === DOWN ? 2 : film.heardAt[node] >= 0 ? 0 : 1].push(node);
    const colour = colours[this.mode];
    pen.lineWidth = Math.min(1.5, size / 4) / Math.sqrt(this.scale);
    [[colour, colour], [colours.panel, colours.soft], [colours.panel, colours.alarm]].forEach(([inside, rim], index) => {
      if (!alike[index].length) return;
      pen.beginPath();
      for (const node of alike[index]) disc(pen, places.points[node], size);
      [pen.fillStyle, pen.strokeStyle] = [inside, rim];
      pen.fill();
      pen.stroke();
    });
    const isNumbered = size * this.scale >= NUMBERED_LEAST;
    pen.font = `600 ${Math.max(size * 0.85, 9 / this.scale)}px system-ui, sans-serif`;
    pen.textAlign = "center";
    pen.textBaseline = "middle";
    for (const node of nodes) this.drawSigns(places.points[node], size, node, isNumbered);
  }

  /** What a member has besides its colour. */
  drawSigns([x, y], size, node, isNumbered) {
    const { film, front: pen } = this;
    const [state, has] = [film.state[node], film.heardAt[node] >= 0];
    if (state === DOWN) {
      cross(pen, x, y, size * 0.6);
      return;
    }
    if (has && node === film.scene().writer) {
      pen.strokeStyle = colours[this.mode];
      ring(pen, [x, y], size);
    }
    pen.fillStyle = has ? colours.on : colours.soft;
    if (state === STILL) {
      pen.fillRect(x - size * 0.4, y - size * 0.45, size * 0.28, size * 0.9);
      pen.fillRect(x + size * 0.12, y - size * 0.45, size * 0.28, size * 0.9);
    } else if (isNumbered) {
      pen.fillText(String(node + 1), x, y + size * 0.06);
    }
    if (film.mourned.size && film.isMourning(node)) {
      pen.fillStyle = colours.alarm;
      pen.beginPath();
      disc(pen, [x + size * 0.75, y - size * 0.75], Math.max(1.2, size * 0.3));
      pen.fill();
    }
  }

  drawCities({ places: { cities } }) {
    // On a phone they could not be read.
    if (this.scale <= 0.8) return;
    const pen = this.front;
    pen.fillStyle = colours.soft;
    pen.font = `${CITY_LETTERS}px system-ui, sans-serif`;
    pen.textAlign = "center";
    pen.textBaseline = "alphabetic";
    pen.strokeStyle = colours.panel;
    pen.lineWidth = 3;
    cities.forEach(({ name, x, y }) => {
      pen.strokeText(name, x, y);
      pen.fillText(name, x, y);
    });
  }

  /** What moves, and what somebody points at. */
  drawAir(scene) {
    const { air, film, chosen, knife } = this;
    const isBusy = film.flights.length > 0 || chosen >= 0 || knife !== null;
    if (!isBusy && this.isClear) return;
    this.isClear = !isBusy;
    air.clearRect(0, 0, WIDTH, HEIGHT);
    if (film.flights.length) this.drawFlights(scene);
    if (chosen >= 0) this.drawChosen(scene.places);
    if (knife) drawKnife(air, knife);
  }

  drawFlights({ places: { points }, stretch }) {
    const { film, air: pen } = this;
    const now = stretch(film.at);
    // A line of each kind, drawn at once: what brings the message, what does not, and words about it.
    const lines = [new Path2D(), new Path2D(), new Path2D()];
    const heads = new Path2D();
    const kept = [];
    for (const flight of film.flights) {
      const { at, from, to, kind, arrives } = flight;
      const isLost = arrives === LOST;
      const age = ageOf(flight, film.at, stretch);
      if (age > TRAIL) continue;
      kept.push(flight);
      const [left, lands] = [stretch(at), now - age];
      const brings = !isLost && (film.heardAt[to] < 0 || (film.from[to] === from && Math.abs(film.heardAt[to] - arrives) < 2));
      const share = lands > left ? Math.min(1, (now - left) / (lands - left)) : 1;
      const reach = isLost ? 0.5 * share : share;
      const begins = reach * Math.max(0, age / TRAIL);
      const [ax, ay] = points[from];
      const [dx, dy] = [points[to][0] - ax, points[to][1] - ay];
      const [x, y] = [ax + dx * reach, ay + dy * reach];
      const path = lines[kind === WORDS ? 2 : brings ? 0 : 1];
      path.moveTo(ax + dx * begins, ay + dy * begins);
      path.lineTo(x, y);
      if (share < 1 && kind !== WORDS) disc(heads, [x, y], 3);
    }
    film.flights = kept;
    // Lines of one dot are drawn much faster than wider ones.
    const thin = film.nodes > APART_MAX ? 1 / (this.scale * (window.devicePixelRatio || 1)) : 0;
    const draw = (path, width, stroke, dash) => {
      pen.setLineDash(thin ? [] : dash);
      pen.lineWidth = thin || width;
      pen.strokeStyle = stroke;
      pen.stroke(path);
    };
    draw(lines[2], 0.8, colours.faint, [1, 4]);
    draw(lines[1], 1.2, colours.soft, [4, 4]);
    draw(lines[0], 3, colours[this.mode], []);
    pen.setLineDash([]);
    pen.fillStyle = colours.ink;
    pen.fill(heads);
  }

  /** The chosen member, and the way that the message took to it. */
  drawChosen(places) {
    const { film, air: pen, chosen } = this;
    const way = new Set();
    for (let node = chosen; node >= 0 && !way.has(node); node = film.from[node]) way.add(node);
    pen.strokeStyle = colours.ink;
    pen.lineWidth = 2.4;
    this.line(pen, places.points, way);
    ring(pen, places.points[chosen], this.size(places) + 2);
  }

  /** The same in words, and in numbers for those who look by program. */
  tell() {
    const { film } = this;
    const { informed, running, copies, at, reached } = film;
    // Whoever is on the way may still bring it.
    const flying = film.flights.reduce((sum, flight) => sum + (flight.arrives > at && flight.arrives !== LOST ? flight.copies : 0), 0);
    const wasted = Math.max(0, copies - flying - Math.max(0, reached - 1));
    const text = `${informed} of ${running} have it · ${counted(copies)}${wasted ? `, ${wasted} for nothing` : ""}`;
    if (this.state.textContent !== text) this.state.textContent = text;
    Object.assign(this.box.dataset, { informed, running, copies });
    const label = this.chosen < 0 ? `${this.mode}: ${text}. Arrows choose a member.` : storyOf(film, this.chosen);
    if (this.view.getAttribute("aria-label") !== label) this.view.setAttribute("aria-label", label);
  }
}

function join(path, a, b) {
  path.moveTo(...a);
  path.lineTo(...b);
}

function disc(path, [x, y], radius) {
  path.moveTo(x + radius, y);
  path.arc(x, y, radius, 0, 2 * Math.PI);
}

function ring(pen, point, size) {
  pen.beginPath();
  disc(pen, point, size + 3.5);
  pen.stroke();
}

function cross(pen, x, y, half) {
  pen.strokeStyle = colours.alarm;
  pen.beginPath();
  pen.moveTo(x - half, y - half);
  pen.lineTo(x + half, y + half);
  pen.moveTo(x - half, y + half);
  pen.lineTo(x + half, y - half);
  pen.stroke();
}

/** A cut goes on beyond both ends of what was drawn. */
function drawKnife(pen, [[ax, ay], [bx, by]]) {
  const [dx, dy] = [20 * (bx - ax), 20 * (by - ay)];
  pen.strokeStyle = colours.alarm;
  pen.lineWidth = 2;
  pen.setLineDash([8, 6]);
  pen.beginPath();
  pen.moveTo(ax - dx, ay - dy);
  pen.lineTo(bx + dx, by + dy);
  pen.stroke();
  pen.setLineDash([]);
}
