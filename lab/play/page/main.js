// The page: its buttons and keys, and how it starts.

function writer() {
  const { film } = page.panels[0];
  const { writer: last } = film.scene();
  return film.state[last] === RUNS ? last : Math.max(0, film.state.indexOf(RUNS));
}

function write() {
  act(`write.${writer() + 1}`);
}

function startOver() {
  openNext(anew());
}

function onKey(event) {
  const isTyping = event.target.closest?.("input[type=number], select, textarea, summary, #menu");
  if (event.key === "Escape") {
    closeMenu();
    pressCut(false);
  }
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const isButton = event.target.closest?.("button, a");
  const keys = { s: step, u: undo, w: write };
  if (event.key === " " && !isButton) {
    event.preventDefault();
    playOrPause();
  } else {
    keys[event.key.toLowerCase()]?.();
  }
}

function listenToPage() {
  $("play").addEventListener("click", playOrPause);
  $("step").addEventListener("click", step);
  $("write").addEventListener("click", write);
  $("undo").addEventListener("click", undo);
  $("again").addEventListener("click", startOver);
  $("cut").addEventListener("click", () => pressCut(!isCutting()));
  $("mend").addEventListener("click", () => act("mend"));
  $("share").addEventListener("click", share);
  $("settings").addEventListener("change", change);
  $("settings").addEventListener("submit", (event) => event.preventDefault());
  $("time").addEventListener("input", seek);
  document.addEventListener("keydown", onKey);
  document.addEventListener("pointerdown", (event) => {
    if (!event.target.closest("#menu, .view")) closeMenu();
  });
  new ResizeObserver(fit).observe($("panels"));
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", fit);
  window.addEventListener("hashchange", () => {
    remember(true);
    leaveGuide();
    openAddress();
    go(true);
  });
}

function fit() {
  readColours();
  page.panels.forEach((panel) => panel.fit());
  strip.fit();
  // At once: a canvas that changes its size is blank.
  draw();
}

function offerRecorded() {
  const titles = page.recorded.networks.map(({ title }, index) => new Option(title, index));
  $("recorded").append(...titles, new Option("nothing: it runs here", "live"));
  $("recorded-at").hidden = false;
  $("title").textContent = "How a message spread";
  $("recorded").addEventListener("change", ({ target }) => {
    if (target.value === "live") open(page.plan);
    else replay(target.value);
    go(true);
  });
}

async function start() {
  readColours();
  try {
    await startCore();
  } catch (error) {
    $("outcome").textContent = `The simulator does not start in this browser (${error.message}): take one of 2023 or later.`;
    return;
  }
  if (page.recorded?.networks.length) offerRecorded();
  openAddress();
  listenToPage();
  listenToMine();
  listenToGuide();
  // Who asked for less motion sees the end, and may play.
  if (matchMedia("(prefers-reduced-motion: reduce)").matches) go(false);
  requestAnimationFrame(frame);
}

start();
