// What happened in a cluster, and what is true in it at any time. `runtime-sim/src/play/film.rs` says what the numbers are.

const [HEARD, LEAVES, CHANGES, BELIEVES] = [0, 1, 2, 3];
const EVENT_LEN = 6;
const LOST = 0xffffffff;
const [RUNS, STILL, DOWN] = [0, 1, 2];
const [ALIVE, DEAD] = [0, 2];
const WORDS = 4;

class Film {
  constructor(nodes) {
    this.nodes = nodes;
    this.numbers = new Uint32Array(EVENT_LEN * 1024);
    this.length = 0;
    /** Of each message: who wrote it, when, who has ever heard it, and when each of the others did first. */
    this.scenes = [];
    this.rewind();
  }

  add(numbers) {
    if (this.length + numbers.length > this.numbers.length) {
      const larger = new Uint32Array(2 * (this.length + numbers.length));
      larger.set(this.numbers.subarray(0, this.length));
      this.numbers = larger;
    }
    this.numbers.set(numbers, this.length);
    this.length += numbers.length;
    for (let i = 0; i < numbers.length; i += EVENT_LEN) {
      if (numbers[i] !== HEARD) continue;
      const [at, who, message] = [numbers[i + 1], numbers[i + 2], numbers[i + 5]];
      if (message > this.scenes.length) {
        this.scenes.push({ writer: who, at, members: new Set([who]), heard: [] });
      } else if (!this.scenes[message - 1].members.has(who)) {
        this.scenes[message - 1].members.add(who);
        this.scenes[message - 1].heard.push(at);
      }
    }
  }

  rewind() {
    this.at = 0;
    this.next = 0;
    this.message = 0;
    this.state = new Uint8Array(this.nodes);
    this.running = this.nodes;
    /** For each member that somebody takes for dead, who does. */
    this.mourned = new Map();
    /** For each member that went down: when, when the last other member learned of it, and how long that took. */
    this.deaths = new Map();
    this.forget();
  }

  /** Another message: nobody has heard it. */
  forget() {
    this.heardAt = new Float64Array(this.nodes).fill(-1);
    this.from = new Int32Array(this.nodes).fill(-1);
    this.hops = new Uint32Array(this.nodes);
    this.flights = [];
    /** Everybody who has ever heard, and those of them that are up. */
    this.reached = 0;
    this.informed = 0;
    this.last = 0;
    this.copies = 0;
    /** What it took until all had it: what comes later does not change that. */
    this.whole = null;
    this.turnPage();
  }

  /** All members look different. */
  turnPage() {
    this.isNew = true;
    this.changed = [];
  }

  /** Whose looks have changed since the last call; null: all. */
  takeChanged() {
    const changed = this.isNew ? null : this.changed;
    [this.isNew, this.changed] = [false, []];
    return changed;
  }

  /** Makes true what is true at a time. */
  seek(time) {
    if (time < this.at) this.rewind();
    this.at = time;
    while (this.next < this.length && this.numbers[this.next + 1] <= time) {
      this.happen(this.next);
      this.next += EVENT_LEN;
    }
  }

  /** When the last thing happened. */
  end() {
    return this.length ? this.numbers[this.length - EVENT_LEN + 1] : 0;
  }

  /** When the next thing happens. */
  nextAt() {
    return this.next < this.length ? this.numbers[this.next + 1] : null;
  }

  happen(i) {
    const { numbers } = this;
    const [at, a, b, c, d] = [numbers[i + 1], numbers[i + 2], numbers[i + 3], numbers[i + 4], numbers[i + 5]];
    if (numbers[i] === LEAVES) {
      this.copies += c;
      this.flights.push({ at, from: a >>> 16, to: a & 0xffff, kind: b, copies: c, arrives: d });
      return;
    }
    if (numbers[i] === HEARD) this.hear(at, a, b, c, d);
    if (numbers[i] === CHANGES) this.change(at, a, b);
    if (numbers[i] === BELIEVES) this.believe(at, a, b, c);
    this.conclude();
  }

  hear(at, who, from, hops, message) {
    if (message !== this.message) {
      this.forget();
      this.message = message;
    }
    if (this.heardAt[who] >= 0) return;
    this.heardAt[who] = at;
    this.from[who] = who === from ? -1 : from;
    this.hops[who] = hops;
    this.reached += 1;
    this.informed += this.state[who] !== DOWN;
    this.last = at;
    this.changed.push(who);
  }

  change(at, who, state) {
    const was = this.state[who];
    const has = this.heardAt[who] >= 0;
    this.state[who] = state;
    this.turnPage();
    if (state === DOWN) {
      this.deaths.set(who, { at, last: at, took: null });
      this.running -= 1;
      this.informed -= has;
    }
    if (was === DOWN) {
      this.deaths.delete(who);
      this.running += 1;
      // Who starts anew knows nothing.
      this.reached -= has;
      this.heardAt[who] = -1;
      this.from[who] = -1;
    }
    if (state === DOWN || was === DOWN) this.mourned.forEach((mourners) => mourners.delete(who));
  }

  believe(at, who, of, belief) {
    if (belief === DEAD) {
      if (!this.mourned.has(of)) this.mourned.set(of, new Set());
      this.mourned.get(of).add(who);
      this.changed.push(who);
      const death = this.deaths.get(of);
      if (death) death.last = at;
    } else if (belief === ALIVE && this.mourned.get(of)?.delete(who)) {
      this.turnPage();
    }
  }

  /** Writes down what has just come to its end. */
  conclude() {
    const { informed, running, copies } = this;
    if (!this.whole && informed > 0 && informed === running) {
      this.whole = { members: running, took: this.last - this.scene().at, copies };
    }
    for (const [who, death] of this.deaths) {
      if (death.took === null && this.mournersOf(who) >= running) death.took = death.last - death.at;
    }
  }

  scene() {
    return this.scenes[this.message - 1] ?? { writer: 0, at: 0, heard: [] };
  }

  mournersOf(who) {
    return this.mourned.get(who)?.size ?? 0;
  }

  /** Whether all who go on take those for dead who stand still. */
  isStillnessKnown() {
    const still = [...this.state.keys()].filter((node) => this.state[node] === STILL);
    return still.every((node) => this.mournersOf(node) >= this.running - still.length);
  }

  /** Whether a member takes somebody for dead. */
  isMourning(who) {
    for (const mourners of this.mourned.values()) if (mourners.has(who)) return true;
    return false;
  }
}
