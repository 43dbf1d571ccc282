"use strict";
// Formats text and puts it into the page. Names, keys, values and outputs come from other people, so they are always
// inserted as text and never as markup.

const $ = (id) => document.getElementById(id);

// Sorts node2 before node10.
const ORDER = new Intl.Collator("en", { numeric: true });

const number = (value) => value.toLocaleString("en");
const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
const joined = (parts, separator = " · ") => parts.filter(Boolean).join(separator);

function duration(ms) {
  let value = Math.max(0, ms);
  for (const [size, unit] of [
    [1000, "ms"],
    [60, "s"],
    [60, "min"],
    [24, "h"],
    [Infinity, "d"],
  ]) {
    if (value < size) return `${Math.floor(value)} ${unit}`;
    value /= size;
  }
}

const ago = (ms) => (ms < 1000 ? "now" : `${duration(ms)} ago`);
const latency = (us) => (us < 99500 ? `${(us / 1000).toPrecision(2)} ms` : duration(us / 1000));

function size(bytes) {
  const step = Math.min(3, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${(bytes / 1024 ** step).toFixed(step && bytes % 1024 ** step ? 1 : 0)} ${["B", "KiB", "MiB", "GiB"][step]}`;
}

// Browsers collapse blanks, and drop them at both ends of a text. Only a single blank between words is safe.
const HIDDEN_BLANKS = /^ +| +$| {2,}/g;
const UNUSUAL_BLANKS = /[^\S ]|[\u00ad\u200b\u2060]/g;

// Marks the blanks of a name or a key that a reader could not see, so that "a b" and "a  b " look different.
const withVisibleBlanks = (name) =>
  name.replace(HIDDEN_BLANKS, (blanks) => "␣".repeat(blanks.length)).replace(UNUSUAL_BLANKS, escapeCharacter);

// Shortens a name or a key in the middle, because most of them differ at one of their ends.
function brief(name, max = 60) {
  const letters = [...name];
  const end = Math.floor(max * 0.4);
  return withVisibleBlanks(
    letters.length > max ? `${letters.slice(0, max - end - 1).join("")}…${letters.slice(-end).join("")}` : name,
  );
}

// Shortens a text, but never cuts a surrogate pair in two.
const clip = (text, max) => (text.length > max ? `${text.slice(0, max).replace(/[\ud800-\udbff]$/, "")}…` : text);

// Escapes control characters, bytes that are not UTF-8, and marks that are invisible or change the direction of text. Two
// different names or values could otherwise look the same.
const CONTROLS = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\udc80-\udcff]/gu;
const escapeCharacter = (character) =>
  isByte(character) ? `\\x${byteAsHex(character)}` : `\\u{${character.codePointAt(0).toString(16)}}`;
const escaped = (text) => text.replace(CONTROLS, escapeCharacter);

function setText(element, text, keepsLines) {
  const shown = keepsLines ? text.split("\n").map(escaped).join("\n") : escaped(text);
  if (element.textContent !== shown) element.textContent = shown;
}

// Fills a table, and reuses its rows so that a selection survives a refresh. A cell is a string, or an object with a
// `text`, a `note` below the text, a class in `kind`, and in `find` the search that a click on the text starts.
function fillTable(id, rows) {
  const body = $(id);
  while (body.rows.length > rows.length) body.deleteRow(-1);
  rows.forEach(({ kind = "", cells }, index) => {
    const row = body.rows[index] ?? body.insertRow();
    row.className = kind;
    cells.forEach((cell, column) => {
      const { text, note = "", kind = "", find } = typeof cell === "string" ? { text: cell } : cell;
      const place = row.cells[column] ?? row.insertCell();
      if (!place.firstChild) place.append(document.createElement("a"), document.createElement("small"));
      const [main, below] = place.children;
      main.className = kind;
      if (find) main.href = searchLink(find);
      else main.removeAttribute("href");
      setText(main, text, kind === "output");
      setText(below, note, kind === "code");
    });
  });
}

const searchLink = (text) => `#q=${percentEncoded(text)}`;

function fillList(list, texts) {
  while (list.children.length > texts.length) list.lastChild.remove();
  texts.forEach((text, index) => setText(list.children[index] ?? list.appendChild(document.createElement("li")), text));
}
