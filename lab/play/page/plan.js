// What a link says, as `runtime-sim/src/play/plan.rs` reads it: the text is the truth, and this only changes its parts.

const USUAL = {
  seed: "1", nodes: "16", topology: "hypercube", delay: "uniform:10", loss: "0",
  interval: "200", fanout: "3", repeats: "4", probe: "1000", warm: "3", do: "",
};

/** Never fails: the simulator says what makes no sense. */
function readPlan(text) {
  const given = text.replace(/^.*#/, "").split("&").filter(Boolean).map((part) => {
    const [name, ...value] = part.split("=");
    return [name, decoded(value.join("="))];
  });
  return { ...USUAL, ...Object.fromEntries(given) };
}

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Without what is as usual, so that links are short. */
function planText(plan) {
  return Object.keys(plan).filter((name) => plan[name] !== USUAL[name]).map((name) => `${name}=${plan[name]}`).join("&");
}

const lastRead = { text: "", acts: [] };

/** In the order of time. */
function actsOf(plan) {
  if (plan.do !== lastRead.text) {
    lastRead.text = plan.do;
    const acts = plan.do.split(",").filter(Boolean).map((text) => ({ text, at: Number(text.split("@")[1]) }));
    lastRead.acts = acts.sort((a, b) => a.at - b.at);
  }
  return lastRead.acts;
}

function withActs(plan, acts) {
  return { ...plan, do: acts.map((act) => act.text).join(",") };
}

/** Which links are cut at a time; the same answer while nothing changes. */
function cutsAt(plan, time, last) {
  const due = actsOf(plan).filter(({ text, at }) => at * 1000 <= time && /^(cut|part|mend)/.test(text));
  const text = due.map((act) => act.text).join();
  if (last?.text === text) return last;
  let [pairs, parts] = [new Set(), []];
  for (const act of due) {
    const [verb, ...members] = act.text.split("@")[0].split(".");
    if (verb === "mend") [pairs, parts] = [new Set(), []];
    if (verb === "cut") pairs.add([...members].sort().join());
    if (verb === "part") parts.push(new Set(members.map(Number)));
  }
  const has = (a, b) =>
    pairs.has([String(a + 1), String(b + 1)].sort().join()) || parts.some((part) => part.has(a + 1) !== part.has(b + 1));
  // Two members can be cut from each other even if no link joins them.
  const ends = [...pairs].map((pair) => pair.split(",").map((member) => member - 1));
  return { text, has, pairs: ends, isEmpty: pairs.size + parts.length === 0 };
}
