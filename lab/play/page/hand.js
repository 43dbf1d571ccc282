// What a hand does in a panel, with a pointer or with keys: choose members, break them, cut between them.

function openMenu(panel, node, x, y) {
  const { film, stage } = panel;
  const menu = $("menu");
  const buttons = [];
  const button = (text, what) => {
    const made = element("button", text);
    made.type = "button";
    made.addEventListener("click", () => act(`${what}.${node + 1}`));
    buttons.push(made);
  };
  if (film.state[node] === RUNS) {
    button("Kill", "kill");
    button("Write here", "write");
    button("Pause", "pause");
    button("Cut off", "part");
  } else if (stage) {
    button(film.state[node] === DOWN ? "Start again" : "Go on", "wake");
  }
  const row = element("div", "", "row");
  row.append(...buttons);
  menu.replaceChildren(element("p", storyOf(film, node)), row);
  menu.hidden = false;
  // Below the pointer, or above it where there is no room; always inside the window.
  const { clientWidth, clientHeight } = document.documentElement;
  const inside = (start, size, scrolled, room) => Math.max(scrolled + 8, Math.min(start, scrolled + room - size - 8));
  const fitsBelow = y + 14 + menu.offsetHeight + 8 <= window.scrollY + clientHeight;
  const top = fitsBelow ? y + 14 : y - 14 - menu.offsetHeight;
  menu.style.left = `${inside(x + 12, menu.offsetWidth, window.scrollX, clientWidth)}px`;
  menu.style.top = `${inside(top, menu.offsetHeight, window.scrollY, clientHeight)}px`;
  menu.panel = panel;
  buttons[0]?.focus({ preventScroll: true });
}

function closeMenu() {
  const { panel } = $("menu");
  if ($("menu").hidden) return;
  $("menu").hidden = true;
  if ($("menu").contains(document.activeElement)) panel?.view.focus({ preventScroll: true });
}

function choose(node) {
  page.panels.forEach((panel) => {
    panel.chosen = node;
    panel.tell();
  });
  redraw();
}

/** The pointer in the drawing's own measure. */
function pointIn(panel, event) {
  const box = panel.view.getBoundingClientRect();
  return [(event.clientX - box.left) / panel.scale, (event.clientY - box.top) / panel.scale];
}

function nodeAt(panel, [x, y]) {
  const { points } = page.scene.places;
  // A finger is wider than a mouse.
  let [found, least] = [-1, Math.max(panel.size(page.scene.places) + 4, 13 / panel.scale)];
  points.forEach(([nodeX, nodeY], node) => {
    const away = Math.hypot(x - nodeX, y - nodeY);
    if (away < least) [found, least] = [node, away];
  });
  return found;
}

/** The link that is close to a point, unless it is cut. */
function linkAt(panel, [x, y]) {
  const { links, cuts, places } = page.scene;
  let [found, least] = [null, 7 / panel.scale];
  for (let i = 0; i < links.length && links.length <= 2 * LINKS_MAX; i += 2) {
    const [[ax, ay], [bx, by]] = [places.points[links[i]], places.points[links[i + 1]]];
    const share = ((x - ax) * (bx - ax) + (y - ay) * (by - ay)) / ((bx - ax) ** 2 + (by - ay) ** 2);
    const at = Math.min(1, Math.max(0, share));
    const away = Math.hypot(x - ax - at * (bx - ax), y - ay - at * (by - ay));
    if (away < least && !cuts.has(links[i], links[i + 1])) [found, least] = [[links[i], links[i + 1]], away];
  }
  return found;
}

/** Who is on the smaller side of a line that goes on at both ends. */
function smallerSide([[ax, ay], [bx, by]]) {
  const side = page.scene.places.points.map(([x, y]) => (bx - ax) * (y - ay) - (by - ay) * (x - ax) > 0);
  const left = side.flatMap((isLeft, node) => (isLeft ? [node + 1] : []));
  const right = side.flatMap((isLeft, node) => (isLeft ? [] : [node + 1]));
  return left.length < right.length ? left : right;
}

function listenToPanel(panel) {
  const { box, view } = panel;
  let from = null;
  const isInView = (event) => view.contains(event.target);
  // A cut may begin anywhere in a panel.
  box.addEventListener("pointerdown", (event) => {
    if (!isInView(event) && !isCutting()) return;
    from = pointIn(panel, event);
    if (event.pointerType === "mouse" || isCutting()) box.setPointerCapture(event.pointerId);
  });
  box.addEventListener("pointermove", (event) => {
    const to = pointIn(panel, event);
    if (from && box.hasPointerCapture(event.pointerId)) {
      panel.knife = isLong(from, to) ? [from, to] : null;
      redraw();
    } else if (!from && isInView(event) && $("menu").hidden) {
      hover(panel, nodeAt(panel, to));
    }
  });
  box.addEventListener("pointerup", (event) => {
    if (!from) return;
    const [start, to] = [from, pointIn(panel, event)];
    [from, panel.knife] = [null, null];
    redraw();
    if (isLong(start, to)) {
      const side = smallerSide([start, to]);
      pressCut(false);
      if (side.length) act(`part.${side.join(".")}`);
      return;
    }
    const node = nodeAt(panel, to);
    const link = node < 0 && $("menu").hidden ? linkAt(panel, to) : null;
    choose(node);
    if (link) act(`cut.${link[0] + 1}.${link[1] + 1}`);
    if (node < 0) closeMenu();
    else take(panel, node, event.pageX, event.pageY);
  });
  box.addEventListener("pointercancel", () => {
    [from, panel.knife] = [null, null];
    redraw();
  });
  view.addEventListener("pointerleave", (event) => {
    if (event.pointerType === "mouse" && !from && $("menu").hidden) hover(panel, -1);
  });
  view.addEventListener("keydown", (event) => {
    const directions = { ArrowRight: [1, 0], ArrowLeft: [-1, 0], ArrowDown: [0, 1], ArrowUp: [0, -1] };
    if (directions[event.key]) {
      event.preventDefault();
      choose(nextIn(Math.max(0, panel.chosen), directions[event.key], panel.chosen < 0));
    } else if (event.key === "Enter" && panel.chosen >= 0) {
      event.preventDefault();
      const [x, y] = page.scene.places.points[panel.chosen];
      const { left, top } = view.getBoundingClientRect();
      take(panel, panel.chosen, left + window.scrollX + x * panel.scale, top + window.scrollY + y * panel.scale);
    }
  });
}

function hover(panel, node) {
  if (node === panel.chosen) return;
  choose(node);
  panel.view.title = node < 0 ? "" : storyOf(panel.film, node);
}

/** A member is taken: what can be done to it, or one end of a cut. */
function take(panel, node, x, y) {
  const other = Number($("cut").dataset.from ?? node);
  if (!isCutting()) {
    openMenu(panel, node, x, y);
  } else if (other === node) {
    $("cut").dataset.from = node;
    $("cut").textContent = `Cut ${nameOf(node)} from …`;
    hint(`Now choose the member to cut ${nameOf(node)} from.`);
  } else {
    pressCut(false);
    act(`cut.${other + 1}.${node + 1}`);
  }
}

function isCutting() {
  return $("cut").getAttribute("aria-pressed") === "true";
}

function pressCut(isPressed) {
  $("cut").setAttribute("aria-pressed", isPressed);
  $("cut").textContent = "Cut";
  delete $("cut").dataset.from;
  document.body.classList.toggle("cutting", isPressed);
  hint(isPressed ? "Drag a line through the network, or choose two members." : "");
}

/** The nearest member in a direction. */
function nextIn(node, [right, down], isFirst) {
  if (isFirst) return 0;
  const { points } = page.scene.places;
  let [found, least] = [node, Infinity];
  points.forEach(([x, y], other) => {
    const [dx, dy] = [x - points[node][0], y - points[node][1]];
    const [ahead, aside] = [dx * right + dy * down, Math.abs(dx * down) + Math.abs(dy * right)];
    if (ahead > 0.5 && ahead + 2 * aside < least) [found, least] = [other, ahead + 2 * aside];
  });
  return found;
}

function isLong([ax, ay], [bx, by]) {
  return Math.hypot(ax - bx, ay - by) > 30;
}
