// A line diff.

import { h } from "./dom.js";
import { plural, printable } from "./format.js";

/** A larger change is shown as one replaced block. */
const CELLS_MAX = 4_000_000;
const CONTEXT = 3;

/** @typedef {{sign: string, lines: string[]}} Block */

/** The lengths of the common start and the common end. @param {string[]} a @param {string[]} b */
function commonEnds(a, b) {
  const shorter = Math.min(a.length, b.length);
  let [start, end] = [0, 0];
  while (start < shorter && a[start] === b[start]) start++;
  while (start + end < shorter && a.at(-1 - end) === b.at(-1 - end)) end++;
  return [start, end];
}

/** Runs of kept (" "), removed ("-") and added ("+") lines, by longest common subsequence. @param {string} before @param {string} after */
export function diff(before, after) {
  const [old, fresh] = [before, after].map((text) => (text ? text.split("\n") : []));
  const [start, end] = commonEnds(old, fresh);
  const [a, b] = [old, fresh].map((lines) => lines.slice(start, lines.length - end));
  const width = b.length + 1;
  const lengths = new Uint16Array(a.length * width <= CELLS_MAX ? a.length * width : 0);
  const common = (/** @type {number} */ i, /** @type {number} */ j) => lengths[i * width + j] ?? 0;
  for (let i = lengths.length / width - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      lengths[i * width + j] = a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  /** @type {Block[]} */
  const blocks = [];
  const add = (/** @type {string} */ sign, /** @type {string} */ line) => {
    if (blocks.at(-1)?.sign !== sign) blocks.push({ sign, lines: [] });
    blocks.at(-1)?.lines.push(line);
  };
  for (const line of old.slice(0, start)) add(" ", line);
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (a[i] === b[j]) {
      add(" ", a[i++]);
      j++;
    } else if (i < a.length && common(i + 1, j) >= common(i, j + 1)) add("-", a[i++]);
    else add("+", b[j++]);
  }
  for (const line of old.slice(old.length - end)) add(" ", line);
  return blocks;
}

/** Marks what differs within a replaced line, since many nodes hold one long line. @param {string} line @param {string} other */
function marked(line, other) {
  const [words, others] = [line, other].map((text) => printable(text).split(/\b/));
  const [start, end] = commonEnds(words, others);
  const stop = words.length - end;
  return [words.slice(0, start).join(""), h("mark", {}, words.slice(start, stop).join("")), words.slice(stop).join("")];
}

/** @param {Block} block @param {number} index @param {Block[]} blocks */
function blockView({ sign, lines }, index, blocks) {
  const text = (/** @type {string[]} */ part) => printable(part.map((line) => `${sign} ${line}`).join("\n"));
  if (sign === " ") {
    const hidden = lines.length - 2 * CONTEXT;
    if (hidden < 2) return h("span", {}, text(lines));
    const gap = h("span.muted", {}, `  … ${plural(hidden, "unchanged line")}`);
    return [h("span", {}, text(lines.slice(0, CONTEXT))), gap, h("span", {}, text(lines.slice(-CONTEXT)))];
  }
  const other = blocks[index + (sign === "-" ? 1 : -1)];
  const isReplaced = lines.length === 1 && other?.lines.length === 1 && other.sign !== " ";
  return h(sign === "-" ? "del" : "ins", {}, isReplaced ? [`${sign} `, marked(lines[0], other.lines[0])] : text(lines));
}

/** @param {string} caption @param {string} before @param {string} after */
export const diffView = (caption, before, after) =>
  h("figure", {}, h("figcaption", {}, caption), h("pre.diff", { tabindex: 0 }, diff(before, after).map(blockView)));
