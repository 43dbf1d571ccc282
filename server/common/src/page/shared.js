"use strict";
// Names, keys and values come from others. They are inserted as text, never as markup.

const REFRESH_MS = 1000;
const TIMEOUT_MS = 4000;

const $ = (id) => document.getElementById(id);

const STEPS = [[1000, "ms"], [60, "s"], [60, "min"], [24, "h"], [Infinity, "d"]];

function span(ms) {
  let value = Math.max(0, ms);
  for (const [size, unit] of STEPS) {
    if (value < size) return `${Math.floor(value)} ${unit}`;
    value /= size;
  }
}

const ago = (ms) => (ms < 1000 ? "now" : `${span(ms)} ago`);

const more = (count, what) => (count > 0 ? `and ${count.toLocaleString("en")} more ${what}` : "");

// Shortens a name or key in the middle, as most differ at one of their ends.
function brief(name, most = 60) {
  const letters = [...name];
  const end = Math.floor(most * 0.4);
  return letters.length > most ? `${letters.slice(0, most - end - 1).join("")}…${letters.slice(-end).join("")}` : name;
}

// Escapes control characters and marks that are invisible or change the direction of text, as on terminals. Otherwise
// two names could look the same.
const STEERS = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;
const plain = (text) => text.replace(STEERS, (mark) => `\\u{${mark.codePointAt(0).toString(16)}}`);

function say(element, text) {
  const shown = plain(text);
  if (element.textContent !== shown) element.textContent = shown;
}

// Fills a table. Existing rows are reused, so that nothing jumps and a selection stays. A cell may have a note below its
// text.
function fill(body, rows) {
  while (body.rows.length > rows.length) body.deleteRow(-1);
  rows.forEach(({ kind = "", cells }, index) => {
    const row = body.rows[index] ?? body.insertRow();
    if (row.className !== kind) row.className = kind;
    cells.forEach((cell, column) => {
      const [text, note = ""] = [cell].flat();
      const place = row.cells[column] ?? row.insertCell();
      if (place.children.length === 0) place.append(document.createElement("span"), document.createElement("small"));
      say(place.firstChild, text);
      say(place.lastChild, note);
    });
  });
}

function warn(texts) {
  const list = $("warnings");
  while (list.children.length > texts.length) list.lastChild.remove();
  texts.forEach((text, index) => say(list.children[index] ?? list.appendChild(document.createElement("li")), text));
}

// An error response of the server.
class Refused extends Error {}

async function get(path) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(TIMEOUT_MS), cache: "no-store" });
  if (!answer.ok) throw new Refused((await answer.text()).trim());
  return answer.json();
}

// The data that is shown.
let last = null;

// Fetches data by `look` and shows it by `show`, again and again.
function follow(look, show) {
  let answered = new Date();
  async function once() {
    try {
      const seen = await look();
      show(seen);
      last = seen;
      answered = new Date();
      $("gone").hidden = true;
    } catch (error) {
      const since = `Nobody has answered here since ${answered.toLocaleTimeString()}.`;
      say($("gone"), `${error instanceof Refused ? error.message : since}${last ? " What you see is from then." : ""}`);
      $("gone").hidden = false;
    }
    document.body.classList.toggle("gone", !$("gone").hidden);
  }
  // A hidden page fetches nothing.
  async function watch() {
    if (!document.hidden) await once();
    setTimeout(watch, REFRESH_MS);
  }
  watch();
}
