// Converts the bytes of keys and values to text and back, without a loss. A byte that is not part of a UTF-8 character
// becomes one of the lone surrogates U+DC80 to U+DCFF, which no real text contains. The page shows such a byte as \xff.

const BYTE_BASE = 0xdc00;
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
// Matches a valid UTF-8 sequence of several bytes, or else a single byte that is not ASCII.
const SEQUENCE_OR_BYTE =
  /(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f]|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf])[\x80-\xbf]|[\x80-\xff]/g;
// Matches the escapes that the page shows, and that the search box understands.
const ESCAPE = /\\(?:x([89a-f][0-9a-f])|u\{([0-9a-f]{1,4})\})/g;

const isByte = (character) => character >= "\udc80" && character <= "\udcff";
const byteAsText = (byte) => String.fromCharCode(BYTE_BASE + byte);
const byteAsHex = (character) => (character.charCodeAt(0) - BYTE_BASE).toString(16);
// Converts a string that has one character for each byte, as `atob` returns it.
const bytesOf = (binary) => Uint8Array.from(binary, (character) => character.charCodeAt(0));

function decodeBytes(bytes) {
  const text = UTF8.decode(bytes);
  if (!text.includes("\ufffd")) return text;
  const binary = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
  return binary.replace(SEQUENCE_OR_BYTE, (found) =>
    found.length > 1 ? UTF8.decode(bytesOf(found)) : byteAsText(found.charCodeAt(0)),
  );
}

const percentEncoded = (text) =>
  [...text].map((it) => (isByte(it) ? `%${byteAsHex(it).toUpperCase()}` : encodeURIComponent(it.toWellFormed()))).join("");
const percentDecoded = (text) =>
  text.replace(/(?:%[0-9a-f]{2})+/gi, (run) =>
    decodeBytes(Uint8Array.from(run.split("%").slice(1), (hex) => parseInt(hex, 16))),
  );

// Escapes each backslash that a reader would otherwise take for the start of an escape.
const withLiteralBackslashes = (text) => text.replace(ESCAPE, (found) => escapeCharacter("\\") + found.slice(1));
const unescaped = (text) =>
  text.replace(ESCAPE, (_, byte, code) => (byte ? byteAsText(parseInt(byte, 16)) : String.fromCharCode(parseInt(code, 16))));
