// A line plot over time.

import { h } from "./dom.js";
import { UNKNOWN, duration } from "./format.js";
import { card, muted } from "./widgets.js";

const COLOURS = 5;

/**
 * @typedef {object} Timeline
 * @property {number[]} times
 * @property {number} span The milliseconds that the plot covers, up to the last time.
 * @property {number | null} pointer The pointer's position, from 0 to 1.
 * @property {(position: number | null) => void} point
 */

/** The next round number whose half is round too. @param {number} value */
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * ([1, 2, 3, 4, 6, 8].find((step) => step * unit >= value) ?? 10);
}

/** A null value interrupts the line, and each stretch ends in a dot. @param {number[]} xs @param {(number | null)[]} values @param {number} top */
function outline(xs, values, top) {
  let [line, area, dots] = ["", "", ""];
  values.forEach((value, index) => {
    if (value === null) return;
    const x = xs[index].toFixed(2);
    const point = `${x} ${(100 - (100 * value) / top).toFixed(2)}`;
    const starts = values[index - 1] == null;
    line += `${starts ? `M${point}` : ""}L${point}`;
    area += `${starts ? `M${x} 100` : ""}L${point}${values[index + 1] == null ? "V100Z" : ""}`;
    if (values[index + 1] == null) dots += `M${point}h0`;
  });
  return { line, area, dots };
}

/**
 * @param {string} title @param {string} scope @param {Timeline} timeline @param {(value: number) => string} format
 * @param {{name: string, values: (number | null)[]}[]} series
 */
export function chart(title, scope, { times, span, pointer, point }, format, series) {
  const xs = times.map((time) => 100 - (100 * (times[times.length - 1] - time)) / span);
  const known = series.flatMap(({ values }) => values).filter((value) => value !== null);
  const top = ceiling(Math.max(1, ...known) * 1.05);
  const at = xs.findIndex((x) => x >= 100 * Math.min(1, pointer ?? 1));
  const lines = series.map(({ values }, index) => {
    const parts = Object.entries(outline(xs, values, top));
    return parts.map(([part, d]) => h(`path.${part}.series${index % COLOURS}`, { d }));
  });
  const legend = series.map(({ name, values }, index) =>
    h(
      `li.series${index % COLOURS}`,
      {},
      muted(name),
      h("strong", {}, values[at] == null ? UNKNOWN : format(values[at])),
    ),
  );
  const onpointermove = (/** @type {PointerEvent & {currentTarget: Element}} */ event) => {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    point((event.clientX - left) / width);
  };
  const plot = h(
    "svg",
    { viewBox: "0 0 100 100", preserveAspectRatio: "none", onpointermove, onpointerleave: () => point(null) },
    h("path.grid", { d: "M0 0H100M0 50H100M0 100H100" }),
    lines,
    pointer !== null && at >= 0 && h("path.cursor", { d: `M${xs[at]} 0V100` }),
  );
  return card(
    title,
    muted(scope),
    h(
      "div.chart",
      { role: "img", "aria-label": `Plot; the highest value is ${format(Math.max(0, ...known))}` },
      h(
        "div.y",
        {},
        [top, top / 2, 0].map((value) => muted(format(value))),
      ),
      plot,
      !known.length && h("p.muted", {}, times.length ? "No activity" : "Collecting samples…"),
      h("div.x", {}, muted(`${duration(span)} ago`), muted("now")),
    ),
    h("ul.legend", {}, legend),
  );
}
