// The walk: what there is to see, one picture after the other.

const WALK = [
  {
    title: "A rumour",
    text: "One member has news for all. In classic it tells three others, chosen at random, at each tick, five times a second. They do the same. Nobody leads, and nobody in particular has to work: that is gossip.",
    plan: "topology=full&do=write.1@0",
  },
  {
    title: "Why copies are wasted",
    text: "Chance does not remember who knows. The more members have the message, the more copies reach somebody who has it: the dashed lines. 15 copies would do for 16 members; classic sends 128.",
    plan: "do=write.1@0",
  },
  {
    title: "What a tree saves",
    text: "In matching a member sends only along the network’s lines, and at once. Here nobody has written before, so the first message floods all lines. Who gets it twice says so, and that line carries only short ids from then on. What is left is a tree: the next message needs no copy too many.",
    plan: "warm=0&do=write.1@0,write.1@1500",
  },
  {
    title: "Four networks",
    text: "The thesis behind this project asked which lines to choose. Few lines make long ways, many lines cost more to keep. Choose one:",
    plan: "do=write.1@0",
    pictures: ["bus", "ring", "hypercube", "full"],
  },
  {
    title: "A line dies",
    text: "The line between members 1 and 2 is cut, and then a message is written. The tree has lost a branch. But each member also tells the id to one more: who hears of a message that does not come asks for it, and a new branch grows.",
    plan: "do=cut.1.2@0,write.1@100",
  },
  {
    title: "A network in two",
    text: "Half of the members are cut off, and a message reaches one side only. After three seconds the cut is mended. In classic nobody repeats the message any more: who missed it never hears. In matching members compare what they have, and ask for what they lack.",
    plan: "do=part.1.2.3.4.5.6.7.8@0,write.1@0,mend@3000",
  },
  {
    title: "How the dead are found",
    text: "Member 6 dies without a word. Each second every member asks another one whether it is alive. No answer: it has three others ask, then tells its suspicion to all. If nobody contradicts, member 6 is dead, and that spreads as a rumour, too: the small dots.",
    plan: "do=write.1@0,kill.6@1000",
  },
  {
    title: "Around the world",
    text: "64 members in 18 cities. Nobody has listed any lines: in matching they have measured who is near, and found their own. All have the message about when light could have brought it.",
    plan: "nodes=64&topology=auto&delay=regions&do=write.1@0",
  },
  {
    title: "Your turn",
    text: "Kill somebody, cut the network in two, let a fifth of all datagrams get lost. The address of this page holds what you do: send it to somebody, and it happens there, too.",
    plan: "nodes=32&do=write.1@0",
  },
];

/** Which picture is shown; before the first one: none. */
let at = -1;
/** What the reader had before the guide: how to bring it back, whether it was changed, and the steps of Undo to it. */
let own = null;

function listenToGuide() {
  $("guide").addEventListener("click", () => visit(0));
  $("walk-next").addEventListener("click", () => visit(at + 1));
  $("walk-back").addEventListener("click", () => visit(at - 1));
  $("walk-end").addEventListener("click", () => {
    // A picture stays if the reader has changed it, or if it is the last one, which asks for that.
    if (page.isPicture && at < WALK.length - 1) showOwn();
    leaveGuide();
  });
}

function showOwn() {
  page.past.splice(own.steps);
  own.restore();
  go(true);
}

function leaveGuide() {
  at = -1;
  page.isPicture = false;
  $("walk").hidden = true;
  $("lead").hidden = false;
}

function visit(place) {
  // The browser's way back leads out of the guide.
  if (at < 0) {
    history.pushState(null, "", location.href);
    const isChanged = Boolean(page.panels[0].stage) && planText(page.plan) !== FIRST;
    own = { restore: restorer(), isChanged, steps: page.past.length };
  }
  at = place;
  const { title, text, plan, pictures = [] } = WALK[at];
  $("walk").hidden = false;
  $("lead").hidden = true;
  $("walk-title").textContent = `${at + 1} of ${WALK.length}: ${title}`;
  $("walk-text").textContent = text;
  $("walk-pictures").replaceChildren(...pictures.map(picture));
  pictures.forEach((topology, index) => drawPicture($("walk-pictures").children[index].firstChild, topology));
  $("walk-back").disabled = at === 0;
  $("walk-next").hidden = at === WALK.length - 1;
  // The reader's turn goes on with the network that the reader had broken.
  if (at === WALK.length - 1 && own.isChanged) showOwn();
  else showPicture(plan);
  $("walk").scrollIntoView({ block: "nearest" });
}

function showPicture(plan) {
  openNext(readPlan(plan));
  page.isPicture = true;
}

function picture(topology) {
  const button = element("button", "");
  button.type = "button";
  button.append(document.createElement("canvas"), topology === "full" ? "all with all" : topology);
  button.addEventListener("click", () => showPicture(`topology=${topology}&do=write.1@0`));
  return button;
}

/** The network alone, small. */
function drawPicture(canvas, topology) {
  const plan = readPlan(`topology=${topology}`);
  const stage = new Stage(planText(plan), "classic");
  const links = stage.links();
  stage.close();
  const { points } = placesOf({ ...plan, nodes: 16 }, links);
  const dots = window.devicePixelRatio || 1;
  [canvas.width, canvas.height] = [150 * dots, 100 * dots];
  const pen = canvas.getContext("2d");
  pen.scale((150 * dots) / WIDTH, (100 * dots) / HEIGHT);
  pen.strokeStyle = colours.soft;
  pen.fillStyle = colours.matching;
  pen.lineWidth = 3;
  pen.beginPath();
  for (let i = 0; i < links.length; i += 2) {
    pen.moveTo(...points[links[i]]);
    pen.lineTo(...points[links[i + 1]]);
  }
  pen.stroke();
  for (const [x, y] of points) {
    pen.beginPath();
    pen.arc(x, y, 15, 0, 2 * Math.PI);
    pen.fill();
  }
}
