// Whether the page's simulator and a native one agree, step by step: clusters that seeds draw, each with faults, are played
// by both, and their hashes compared.
//
// usage: node same.mjs PAGE PATH-TO-SIM [SEEDS]

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";

const [page, sim, seeds = "25"] = process.argv.slice(2);
const packed = /id="core">([^<]*)</.exec(readFileSync(page, "utf8"))[1];
const { instance } = await WebAssembly.instantiate(gunzipSync(Buffer.from(packed, "base64")), {});
const core = instance.exports;

function drawn(seed) {
  const pick = (number, choices) => choices[Math.floor(seed / number) % choices.length];
  const nodes = pick(1, [4, 8, 16, 32]);
  const [a, b] = [1 + (seed % nodes), 1 + ((seed + 1) % nodes)];
  const fault = pick(7, [`kill.${b}@900,wake.${b}@9000`, `pause.${b}@500,wake.${b}@4000`, `part.${a}.${b}@300,mend@5000`, `cut.${a}.${b}@0,delay.thesis@700`]);
  return `seed=${seed}&nodes=${nodes}&topology=${pick(3, ["hypercube", "ring", "bus", "auto"])}&loss=${pick(5, [0, 0.01, 0.2])}`
    + `&delay=${pick(11, ["uniform:10", "thesis", "regions", "none"])}&warm=${seed % 3}&do=write.${a}@0,${fault},write.${a}@1000`;
}

function put(text) {
  const bytes = new TextEncoder().encode(text);
  const place = core.room(bytes.length);
  new Uint8Array(core.memory.buffer, place, bytes.length).set(bytes);
}

/** In milliseconds, the end is when the native one had come to its own. */
function hashOf(link, isMatching, end) {
  put(link);
  const stage = core.open_stage(isMatching);
  // In pieces, as the page does it.
  for (let ms = 0; ms < end + 500; ms += 500) while (core.advance(stage, Math.min(ms, end), 1000) > 0);
  const place = core.hash(stage);
  const hash = Buffer.from(core.memory.buffer, place, core.answer_len()).toString();
  core.close_stage(stage);
  return hash;
}

const links = Array.from({ length: Number(seeds) }, (_, seed) => drawn(seed));
const differ = [];
for (let from = 0; from < links.length; from += 50) {
  const some = links.slice(from, from + 50);
  const native = [...execFileSync(sim, ["run", ...some], { encoding: "utf8" }).matchAll(/hash (\w+) at (\d+) ms/g)];
  some.forEach((link, index) => {
    const isSame = ([, hash, end], mode) => hashOf(link, mode, Number(end)) === hash;
    if (!native.slice(2 * index, 2 * index + 2).every(isSame)) differ.push(link);
  });
}
if (differ.length) {
  console.error(`${differ.length} of ${links.length} runs differ, first: sim run '${differ[0]}'`);
  console.error("If the core has changed, build the page anew: lab/play/build");
  process.exit(1);
}
console.log(`${links.length} runs in both modes are the same natively and in ${process.version}`);
