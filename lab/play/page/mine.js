// What would mine do? The real core runs a reader's numbers.

const RUNS_OF_EACH = 3;
/** When the message is written and when a member dies, in milliseconds; how long the latter may take to be known. */
const [WRITTEN, KILLED, GIVEN_UP] = [1000, 11000, 131000];

function listenToMine() {
  $("mine-form").addEventListener("submit", async (event) => {
    event.preventDefault();
    // A field may hold "5.0" or "1e2", which the simulator does not read as whole numbers.
    const given = Object.fromEntries([...new FormData(event.target)].map(([name, text]) => [name, Number(text)]));
    $("mine-form").querySelector("button").disabled = true;
    try {
      await runMine(given);
    } catch (error) {
      $("mine-state").textContent = `This cannot be run: ${error.message}`;
    }
    $("mine-form").querySelector("button").disabled = false;
  });
}

async function runMine({ nodes, delay, loss, interval, fanout }) {
  // The simulator takes six decimals, whereas 0.7 / 100 is 0.006999999999999999.
  const share = (loss / 100).toFixed(6);
  const rows = [];
  for (const mode of MODES) {
    const runs = [];
    for (let seed = 1; seed <= RUNS_OF_EACH; seed += 1) {
      const text = `seed=${seed}&nodes=${nodes}&topology=auto&delay=uniform:${delay}&loss=${share}&interval=${interval}`
        + `&fanout=${fanout}&do=write.1@${WRITTEN},kill.2@${KILLED}`;
      const tell = (part) => {
        $("mine-state").textContent = `${mode}, run ${seed} of ${RUNS_OF_EACH} … ${part}`;
      };
      runs.push(await measure(new Stage(text, mode), mode, nodes, tell));
    }
    rows.push([mode, runs]);
  }
  const middle = (values) => values.sort((a, b) => a - b)[Math.floor(values.length / 2)];
  const time = (runs, name) => {
    const took = middle(runs.map((run) => run[name] ?? Infinity));
    return took === Infinity ? "some never" : span(took);
  };
  $("mine-table").hidden = false;
  $("mine-table").tBodies[0].replaceChildren(
    ...rows.map(([mode, runs]) => {
      const row = element("tr", "");
      const head = element("th", mode, mode);
      head.scope = "row";
      row.append(head, ...[time(runs, "told"), String(Math.round(middle(runs.map((run) => run.bytes)))), time(runs, "mourned")].map((text) => element("td", text)));
      return row;
    }),
  );
  $("mine-state").textContent = `Medians of ${RUNS_OF_EACH} clusters of ${nodes} members.`;
}

/** One cluster: how long a message and the news of a death took, in microseconds, and what the message cost. */
async function measure(stage, mode, nodes, tell) {
  const film = new Film(nodes);
  const until = async (ms) => {
    for (let togo = 1; togo > 0; ) {
      const began = performance.now();
      while (togo > 0 && performance.now() - began < 12) togo = stage.advance(ms, STEPS);
      tell(togo > ms ? "members get to know each other" : "");
      // The page stays alive meanwhile.
      await new Promise((resolve) => setTimeout(resolve));
    }
    film.add(stage.take());
    film.seek(ms * 1000);
  };
  await until(KILLED - 1);
  const [told, bytes] = [film.whole?.took ?? null, stage.bytes() / nodes];
  let mourned = null;
  for (let ms = KILLED + 1000; ms <= GIVEN_UP && mourned === null; ms += 1000) {
    await until(ms);
    mourned = film.deaths.get(1).took;
  }
  stage.close();
  return { told, bytes, mourned };
}
