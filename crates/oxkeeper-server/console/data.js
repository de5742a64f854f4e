// A node's bytes as text, JSON and hex, and back without loss.

/** @param {string | null} [base64] */
export const decode = (base64) => Uint8Array.from(atob(base64 ?? ""), (character) => character.charCodeAt(0));

/** Null for binary data. @param {Bytes} bytes */
export function asText(bytes) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[^\P{Cc}\r\n\t]/u.test(text) ? null : text;
  } catch {
    return null;
  }
}

/** Whether the text is a JSON object or array. @param {string | null} text */
export function isJson(text) {
  try {
    return JSON.parse(text ?? "") instanceof Object;
  } catch {
    return false;
  }
}

const INDENT_MAX = 32;

/**
 * Indents JSON token by token, because parsing it would round 64-bit numbers and drop duplicate keys.
 * @param {string} text @returns {{text: string, kind?: string}[]}
 */
export function jsonTokens(text) {
  const tokens = text.match(/"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g) ?? [];
  let depth = 0;
  const newline = (/** @type {number} */ change) => `\n${"  ".repeat(Math.min(INDENT_MAX, (depth += change)))}`;
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") return { text: token + newline(1) };
    if (token === "}" || token === "]") return { text: newline(-1) + token };
    if (token === ",") return { text: token + newline(0) };
    if (token === ":") return { text: ": " };
    return { text: token, kind: tokens[index + 1] === ":" ? "key" : token.startsWith('"') ? "string" : "literal" };
  });
}

/** @param {Bytes} bytes */
const rowsOf = (bytes) =>
  Array.from({ length: Math.ceil(bytes.length / 16) }, (_, row) => [...bytes.subarray(16 * row, 16 * row + 16)]);

/** @param {number[]} row */
const hexRow = (row) => row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {Bytes} bytes */
export function hexDump(bytes) {
  const letter = (/** @type {number} */ byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".");
  const lines = rowsOf(bytes).map((row, index) => [
    (16 * index).toString(16).padStart(6, "0"),
    hexRow(row).padEnd(47),
    row.map(letter).join(""),
  ]);
  return lines.map((columns) => columns.join("  ")).join("\n");
}

/** @typedef {{name: string, show: (bytes: Bytes) => string, parse: (text: string) => Bytes | null}} Codec */

/** @type {Codec} */
const HEX = {
  name: "hexadecimal bytes",
  show: (bytes) => rowsOf(bytes).map(hexRow).join("\n"),
  parse(text) {
    const digits = text.replace(/\s/g, "");
    if (digits.length % 2 || /[^\da-f]/i.test(digits)) return null;
    return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  },
};

/** A text area turns every line ending into LF. @param {string} name @param {string} ending @returns {Codec} */
const textCodec = (name, ending) => ({
  name,
  show: (bytes) => (asText(bytes) ?? "").replace(/\r\n?/g, "\n"),
  parse: (text) => new TextEncoder().encode(text.replaceAll("\n", ending)),
});

/** @param {Bytes | null} a @param {Bytes} b */
export const sameBytes = (a, b) => a?.length === b.length && a.every((byte, index) => byte === b[index]);

/** The most readable form in which all these values survive an edit byte for byte. @param {Bytes[]} values */
export function codecFor(...values) {
  const codecs = [textCodec("UTF-8 text", "\n"), textCodec("UTF-8 text with CRLF line endings", "\r\n")];
  return codecs.find(({ show, parse }) => values.every((bytes) => sameBytes(parse(show(bytes)), bytes))) ?? HEX;
}
