// The building blocks that all pages share.

import { byId, h, patch } from "./dom.js";
import { printable } from "./format.js";
import { nodeUrl } from "./router.js";

const RING = "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13";
const ICONS = {
  servers: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5",
  tree: "M2 2h5v3H2zM9 6.5h5v3H9zM9 11.5h5v3H9zM4.5 5v8H9M4.5 8H9",
  ranking: "M2.5 3.5h11M2.5 8H10M2.5 12.5H6",
  plug: "M6 1.5v3M10 1.5v3M4 4.5h8V7a4 4 0 0 1-8 0zM8 11v3.5",
  pulse: "M1.5 8h3L6.5 3l3 10 2-5h3",
  history: "M2.5 2.5v3h3M2.7 5.5A5.8 5.8 0 1 1 2.2 8M8 5v3.2l2 1.3",
  clock: `${RING}M8 4.5V8h3`,
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5 14 14",
  folder: "M1.5 3h4.5l1.5 2h7v8h-13z",
  file: "M3.5 1.5H9L12.5 5v9.5h-9zM9 1.5V5h3.5",
  ephemeral: "M9 1.5 3.5 9H8l-1 5.5L12.5 7H8z",
  lock: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2",
  up: "M7 2.5 3.5 6 7 9.5M3.5 6H10a3 3 0 0 1 3 3v4",
  star: "M8 1.8l1.9 4 4.3.6-3.1 3 .7 4.4L8 11.7l-3.8 2.1.7-4.4-3.1-3 4.3-.6z",
  theme: "M14 9.5A6.2 6.2 0 1 1 6.5 2 5.6 5.6 0 0 0 14 9.5z",
  user: "M8 2a2.8 2.8 0 1 0 0 5.6A2.8 2.8 0 0 0 8 2M2.5 14c.5-5 10.5-5 11 0",
  good: `${RING}M5.3 8.2l1.9 1.9 3.5-4`,
  warn: "M8 2 1.5 13.5h13zM8 6.5v3M8 11.4v.1",
  bad: `${RING}M5.8 5.8l4.4 4.4M10.2 5.8l-4.4 4.4`,
  info: `${RING}M8 7.5V11M8 5v.1`,
  plain: `${RING}M5.5 8h5`,
};

/** @param {keyof typeof ICONS} name */
export const icon = (name) =>
  h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": true }, h("path", { d: ICONS[name] }));

/** @param {Summary | null} stat */
export const nodeIcon = (stat) =>
  icon(!stat ? "lock" : stat.children ? "folder" : stat.kind === "ephemeral" ? "ephemeral" : "file");

/** @param {Tone} tone @param {Child[]} content */
export const badge = (tone, ...content) => h(`span.badge.${tone}`, {}, content);

/** @param {Child[]} content */
export const muted = (...content) => h("span.muted", {}, content);

/** @param {Child} text */
export const code = (text) => h("code", {}, text);

/** @param {string} path @param {string} [target] The node to open, if the path names none. */
export const nodeLink = (path, target = path) => h("a.path", { href: nodeUrl(target) }, printable(path));

/** @param {string} id */
export const sessionLink = (id) => h("a", { href: `/ui/sessions/${id}` }, code(id));

/** Without an action the button is disabled, but keeps the focus. @param {Child} label @param {(() => unknown) | false} action */
export const button = (label, action, style = "") =>
  h("button", { type: "button", class: style, onclick: action || undefined, "aria-disabled": !action }, label);

/** @param {Child} title @param {Child} subtitle @param {Child[]} actions */
export const heading = (title, subtitle, ...actions) =>
  h("header.heading", {}, h("div", {}, h("h1", {}, title), h("p.muted", {}, subtitle)), h("div.actions", {}, actions));

/** @param {string} title @param {Child} aside @param {Child[]} content */
export const card = (title, aside, ...content) =>
  h("section.card", { "aria-label": title, "data-key": title }, h("header", {}, h("h2", {}, title), aside), content);

/** @param {Tone} tone @param {string} title @param {Child[]} content */
export const notice = (tone, title, ...content) =>
  h(`div.notice.${tone}`, {}, icon(tone), h("div", {}, h("strong", {}, title), content));

/** @param {keyof typeof ICONS} symbol @param {string} title @param {Child} text @param {Child[]} actions */
export const empty = (symbol, title, text, ...actions) =>
  h("div.empty", {}, icon(symbol), h("strong", {}, title), h("p.muted", {}, text), actions);

export const loading = () =>
  h("div.skeleton", { role: "status", "aria-label": "Loading" }, h("div"), h("div"), h("div"));

/** @param {import("./api.js").Failure} failure @param {Child[]} actions */
export function failed({ status, message }, ...actions) {
  const title = { 0: "No connection", 403: "Permission denied", 404: "Not found", 503: "Temporarily unavailable" }[
    status
  ];
  return h(
    "div.card",
    {},
    empty(status === 403 ? "lock" : "warn", title ?? "The request failed", printable(message), actions),
  );
}

/** @param {[string, Child][]} entries An entry without a value is left out. */
export const facts = (entries) =>
  h(
    "dl.facts",
    {},
    entries.map(([name, value]) => value && h("div", {}, h("dt", {}, name), h("dd", {}, value))),
  );

/** @param {Child} label @param {string} text @param {number} share From 0 to 1. */
export const gauge = (label, text, share) =>
  h(
    "label.gauge",
    {},
    h("span", {}, label),
    muted(text),
    h("progress", { value: share || 0, class: share >= 0.9 && "full" }),
  );

/** @param {string} label @param {[string, string, boolean][]} entries Text, URL and whether it is the current one. */
export const tabs = (label, entries) =>
  h(
    "nav.tabs",
    { "aria-label": label },
    entries.map(([text, href, isCurrent]) => h("a", { href, "aria-current": isCurrent }, text)),
  );

/** @param {string} text @param {(() => void) | false} previous @param {(() => void) | false} next */
export const pager = (text, previous, next) =>
  (previous || next) &&
  h("footer", {}, muted(text), h("div.actions", {}, button("Previous", previous), button("Next", next)));

/**
 * @template Row
 * @param {string} label @param {Row[]} rows
 * @param {Column<Row>[]} columns
 */
export function table(label, rows, columns) {
  const classes = (/** @type {Column<Row>} */ { number, sorted, rank }) =>
    [number && "number", !sorted && rank].filter(Boolean).join(" ");
  const head = columns.map((column) =>
    h("th", { scope: "col", class: classes(column), "aria-sort": column.sorted && "descending" }, column.title),
  );
  const body = rows.map((row) =>
    h(
      "tr",
      {},
      columns.map((column) => h("td", { class: classes(column) }, column.cell(row))),
    ),
  );
  const element = h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body));
  return h("div.scroll", { tabindex: 0, role: "group", "aria-label": label }, element);
}

/** A modal dialog that removes itself when it closes. @param {string} title */
export function dialog(title, style = "") {
  const element = /** @type {HTMLDialogElement} */ (h("dialog", { class: style, "aria-label": title }));
  const problem = h("div", { role: "alert" });
  element.onclose = () => element.remove();
  document.body.append(element);
  return {
    element,
    /** @param {Child} content @param {Child[]} actions @param {() => unknown} submit */
    show(content, actions, submit) {
      const form = h("form", {}, h("h2", {}, title), content, problem, h("div.actions", {}, actions));
      form.onsubmit = async (event) => {
        event.preventDefault();
        if (form.ariaBusy) return;
        form.ariaBusy = "true";
        patch(problem);
        await submit();
        form.ariaBusy = null;
      };
      patch(problem);
      element.replaceChildren(form);
      if (!element.open) element.showModal();
      /** @type {HTMLElement | null} */ (form.querySelector("[autofocus]"))?.focus();
    },
    /** @param {string} message */
    fail: (message) => patch(problem, notice("bad", printable(message))),
  };
}

/** @param {string} message */
export function toast(message) {
  const element = notice("good", message);
  byId("toast").replaceChildren(element);
  setTimeout(() => element.remove(), 4000);
}

/** @param {string} name @param {Bytes | string} content */
export function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href, download: name }).dispatchEvent(new MouseEvent("click"));
  URL.revokeObjectURL(href);
}
