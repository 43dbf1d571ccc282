// The simulator: WebAssembly behind a few calls, and a stage for each way of telling.

let core;

/** Unpacks what the page carries. */
async function startCore() {
  const packed = Uint8Array.from(atob(document.getElementById("core").textContent.trim()), (char) => char.charCodeAt(0));
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream("gzip"));
  const module = await WebAssembly.instantiate(await new Response(stream).arrayBuffer(), {});
  core = module.instance.exports;
}

function put(text) {
  const bytes = new TextEncoder().encode(text);
  // The memory may move when it grows, so it is looked up after the call.
  const place = core.room(bytes.length);
  new Uint8Array(core.memory.buffer, place, bytes.length).set(bytes);
}

function answer(place) {
  return new TextDecoder().decode(new Uint8Array(core.memory.buffer, place, core.answer_len()));
}

/** A cluster that runs. */
class Stage {
  constructor(plan, mode) {
    put(plan);
    this.number = core.open_stage(mode === "matching" ? 1 : 0);
    if (this.number < 0) throw new Error(answer(core.complaint()));
  }

  /** Milliseconds that are still to go; more than `toMs` before the beginning. */
  advance(toMs, steps) {
    return core.advance(this.number, toMs, steps);
  }

  /** How long after the last act it goes on at most. */
  timeoutMs() {
    return core.patience_ms(this.number);
  }

  act(text) {
    put(text);
    if (!core.act(this.number)) throw new Error(answer(core.complaint()));
  }

  /** What happened since the last call. */
  take() {
    const place = core.film(this.number);
    return new Uint32Array(core.memory.buffer, place, core.film_len()).slice();
  }

  /** Both ends of each link, one after the other. */
  links() {
    const place = core.links(this.number);
    return new Uint32Array(core.memory.buffer, place, core.film_len()).slice();
  }

  /** Messages that members still want to repeat. */
  waiting() {
    return core.waiting(this.number);
  }

  /** What was sent for messages. */
  bytes() {
    return core.bytes(this.number);
  }

  hash() {
    return answer(core.hash(this.number));
  }

  close() {
    core.close_stage(this.number);
  }
}

/** The cities of the world, and in which each of so many members is. */
function citiesOf(nodes) {
  return JSON.parse(answer(core.cities(nodes)));
}
