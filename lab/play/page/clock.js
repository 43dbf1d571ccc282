// Time: how far the clusters are, what is shown of it, and when it is over.

/** How long the simulator may take of each frame. */
const FRAME_MS = 9;
/** The same before the beginning, when nothing moves. */
const WARM_FRAME_MS = 40;
const STEPS = 1500;
/** Words and figures change so often at most: nobody reads faster, and each change costs as much as a drawing. */
const WORDS_MS = 100;
/** So long after the last thing that was done the clock goes on while somebody has not heard, and with a cut. Members
 * keep messages for those who ask for half a minute, so a cut can be mended before. */
const [TIMEOUT_US, CUT_TIMEOUT_US] = [2e7, 4e6];
/** Whether all is over is asked at multiples of this, so that an address ends alike on slow and fast machines. */
const LOOK_US = 1e6;
/** How far a step lets the clusters run ahead in its search for the next event. */
const STEP_AHEAD_US = 1e4;

const strip = new Strip();
/** When the last frame was, and when words were last written. */
const last = { frame: 0, words: 0 };

function sceneStart() {
  return page.panels[0].film.scene().at;
}

function furthest() {
  return Math.max(page.time, page.reached) - sceneStart();
}

/** Lets the clusters go on until a time, as far as they get in a frame; returns whether there is anything to show:
 * they have begun, and are where they were before somebody did something. */
function simulate(until, ends = performance.now() + FRAME_MS) {
  const toMs = Math.ceil(until / 1000);
  let behind = 0;
  for (const { stage, film } of page.panels) {
    let togo = stage.advance(toMs, 1);
    while (togo > 0 && performance.now() < ends) togo = stage.advance(toMs, STEPS);
    film.add(stage.take());
    behind = Math.max(behind, togo);
  }
  page.asked = Math.max(page.asked, toMs);
  if (behind > toMs) {
    $("outcome").textContent = `The members get to know their network, for ${((behind - toMs) / 1000).toFixed(0)} s more …`;
    return false;
  }
  page.reached = (toMs - behind) * 1000;
  if (!page.isReady && behind === 0) {
    page.isReady = true;
    layOut();
  }
  return page.isReady;
}

/** Whether nothing more will happen that can be seen. */
function isOver() {
  const start = sceneStart();
  const acts = actsOf(page.plan);
  const { stage } = page.panels[0];
  if (stage && page.time >= 1000 * ((acts.at(-1)?.at ?? 0) + stage.timeoutMs())) return true;
  // Who has missed the message may still hear of it, after a cut is mended for instance.
  const isWhole = page.panels.every(({ film }) => film.informed === film.running);
  const isWaiting = !isWhole && stage;
  const timeout = isWaiting ? (cutsAt(page.plan, page.time, page.scene.cuts).isEmpty ? TIMEOUT_US : CUT_TIMEOUT_US) : 0;
  const isDone = acts.every(({ at }) => 1000 * at + timeout < page.time);
  const isGone = (flight) => ageOf(flight, page.time, (at) => stretched(at - start)) > TRAIL;
  return isDone && page.time - start >= 1e6 && page.panels.every(({ film, stage }) => {
    const isTold = !stage || ([...film.deaths.values()].every(({ took }) => took !== null) && film.isStillnessKnown());
    const isQuiet = stage ? stage.waiting() === 0 : film.next >= film.length;
    return isTold && isQuiet && film.flights.every(isGone) && film.nextAt() === null;
  });
}

/** Lets time pass until then, until all is over, or as far as it gets in a frame; returns whether there is anything to
 * show. */
function goTo(target) {
  const ends = performance.now() + (page.isReady ? FRAME_MS : WARM_FRAME_MS);
  const isGoing = page.isPlaying && page.isReady;
  do {
    const look = LOOK_US * (Math.floor(page.time / LOOK_US) + 1);
    let time = isGoing ? Math.min(target, look) : target;
    if (page.panels[0].stage && (!page.isReady || time > page.reached)) {
      if (!simulate(time, ends)) return false;
      time = Math.min(time, page.reached);
    }
    page.isStale ||= time !== page.time;
    page.time = time;
    if (isGoing && time === look) {
      page.panels.forEach(({ film }) => film.seek(time));
      if (isOver()) go(false);
    }
  } while (isGoing && page.isPlaying && page.time < target && performance.now() < ends);
  return true;
}

function frame(now) {
  requestAnimationFrame(frame);
  const passed = last.frame ? Math.min(0.1, (now - last.frame) / 1000) : 0;
  last.frame = now;
  if (page.pendingSteps > 0 && page.isReady) continueStep();
  let { time } = page;
  if (page.isPlaying && page.isReady) {
    const start = sceneStart();
    time = start + unstretched(stretched(time - start) + passed * Number($("speed").value));
  }
  if (!goTo(time) || (!page.isPlaying && !page.isStale)) return;
  page.isStale = false;
  draw();
  if (page.isPlaying && now - last.words < WORDS_MS) return;
  last.words = now;
  tell();
}

function draw() {
  const { panels, time, scene } = page;
  panels.forEach(({ film }) => film.seek(time));
  const start = sceneStart();
  scene.cuts = cutsAt(page.plan, time, scene.cuts);
  scene.stretch = (at) => stretched(at - start);
  panels.forEach((panel) => panel.draw(scene));
  strip.draw(panels, { end: stripEnd(furthest()), now: time - start });
}

/** What is drawn, in words. */
function tell() {
  const passed = page.time - sceneStart();
  page.panels.forEach((panel) => panel.tell());
  $("time").value = Math.round((1000 * stretched(passed)) / stretched(stripEnd(furthest())));
  $("time").setAttribute("aria-valuetext", span(passed));
  $("clock").textContent = span(Math.round(passed / 100) * 100);
  const parts = outcome(page.panels);
  const text = parts.map((part) => part.textContent).join("");
  if ($("outcome").textContent !== text) $("outcome").replaceChildren(...parts);
  showLegend();
  $("mend").hidden = page.scene.cuts.isEmpty;
}

function redraw() {
  page.isStale = true;
}

/** From where the clock stands. */
function go(isPlaying) {
  page.isPlaying = isPlaying;
  page.pendingSteps = 0;
  $("play").textContent = isPlaying ? "Pause" : "Play";
  redraw();
}

/** As somebody who presses the button wants it: what has been seen to its end begins again. */
function playOrPause() {
  if (!page.isPlaying && isOver()) page.time = sceneStart();
  go(!page.isPlaying);
}

/** Requests a step to the next visible change. Like Play, a step at the end goes back to the beginning. */
function step() {
  const pending = page.pendingSteps;
  go(false);
  if (pending === 0 && page.isReady && isOver()) page.time = sceneStart();
  else page.pendingSteps = pending + 1;
}

/** Returns a text that changes whenever the panels show other figures or members. Many events change neither. */
function visibleState() {
  const describe = ({ film }) => {
    film.seek(page.time);
    return [film.message, film.informed, film.copies, film.state, [...film.mourned.values()].map(({ size }) => size)];
  };
  return page.panels.map(describe).join(";");
}

/** Works on a pending step for one frame. The next change may be many seconds away, as after a death. */
function continueStep() {
  const ends = performance.now() + FRAME_MS;
  const before = visibleState();
  redraw();
  do {
    const next = Math.min(...page.panels.map(({ film }) => film.nextAt() ?? Infinity));
    if (next <= page.reached) {
      page.time = next;
    } else if (page.panels[0].stage) {
      page.time = Math.max(page.time, page.reached);
      simulate(page.time + STEP_AHEAD_US, ends);
    } else {
      // The recording has no more events, but its last copies are still drawn.
      page.time += LOOK_US;
    }
    if (visibleState() !== before || isOver()) {
      page.pendingSteps -= 1;
      return;
    }
  } while (performance.now() < ends);
}

/** As somebody moves the hand of the clock. */
function seek() {
  go(false);
  const to = unstretched((stretched(stripEnd(furthest())) * $("time").value) / 1000);
  page.time = sceneStart() + Math.min(to, furthest());
}
