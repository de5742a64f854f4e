// Numbers, sizes and times as text.

export const UNKNOWN = "–";
const WHOLE = new Intl.NumberFormat("en");
const SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
/** One form in every locale, so that the "Since" fields can read it back. */
const DATE = new Intl.DateTimeFormat("en", {
  year: "numeric",
  month: "short",
  day: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hourCycle: "h23",
  timeZoneName: "shortOffset",
});

/** @param {number | null} [value] */
export const count = (value) => (value == null ? UNKNOWN : WHOLE.format(value));

/** @param {number} value */
export const rate = (value) => COMPACT.format(value < 10 ? value : Math.round(value));

/** @param {number} value @param {string} one */
export const plural = (value, one, many = `${one}s`) => `${count(value)} ${value === 1 ? one : many}`;

/** @param {number | null} [value] */
export function size(value) {
  if (value == null) return UNKNOWN;
  if (value < 1024) return `${value} B`;
  const power = Math.min(4, Math.floor(Math.log2(value) / 10));
  return `${SHORT.format(value / 1024 ** power)} ${"KMGT"[power - 1]}iB`;
}

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1000) return `${SHORT.format(ms)} ms`;
  if (ms < 120_000) return `${SHORT.format(ms / 1000)} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  return ms < 172_800_000 ? `${Math.round(ms / 3_600_000)} hours` : `${count(Math.round(ms / 86_400_000))} days`;
}

/** The server's own nodes have the time 0. @param {number | null} ms */
export const date = (ms) => (ms ? DATE.format(ms) : UNKNOWN);

/** The browser's UTC offset, such as GMT+1. */
export const zone = () => DATE.formatToParts().find(({ type }) => type === "timeZoneName")?.value ?? "";

/** The server writes its messages in lower case and without a full stop. @param {string} text */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1).replace(/\.?$/, ".");

/** Spells out control characters and the invisible ones that could disguise a name. @param {string} text */
export const printable = (text) =>
  text.replace(/[^\P{Cc}\n\t]|[\p{Bidi_Control}\u200b\ufeff]/gu, (character) =>
    character === "\r" ? "\\r" : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
