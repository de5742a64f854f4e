// The Search page, which fills while the server scans the tree.

import { Failure, get, query } from "./api.js";
import { h } from "./dom.js";
import { plural, printable, size } from "./format.js";
import { navigate, nodeUrl } from "./router.js";
import { button, card, empty, failed, heading, loading, muted, nodeIcon, tabs } from "./widgets.js";

const HITS_PER_STEP = 100;

/** @param {Scan<unknown>} scan */
export const progress = ({ next, slots }) =>
  next && h("progress", { value: next.slot / slots, "aria-label": "Progress of the scan" });

export const retry = () => button("Try again", () => navigate());

/** Like the server, ignores the case of ASCII letters only. @param {string} text @param {string} wanted */
function highlight(text, wanted) {
  const lower = (/** @type {string} */ value) => value.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
  const start = lower(text).lastIndexOf(lower(wanted));
  if (start < 0) return printable(text);
  const [before, match, after] = [
    text.slice(0, start),
    text.slice(start, start + wanted.length),
    text.slice(start + wanted.length),
  ].map(printable);
  return [before, h("mark", {}, match), after];
}

/** @param {Hit} hit @param {string} wanted */
function hitView({ path, stat, excerpt }, wanted) {
  const text = h("span.path", {}, highlight(path, wanted), excerpt && h("code.muted", {}, highlight(excerpt, wanted)));
  return h(
    "li",
    {},
    h("a", { href: nodeUrl(path) }, nodeIcon(stat), text, muted(stat ? size(stat.bytes) : "no access")),
  );
}

/** @param {View} view */
export function searchPage({ params, render, signal }) {
  const request = { q: params.get("q") ?? "", path: params.get("path") ?? "/", in: params.get("in") ?? "" };
  const scopes = Object.entries({ "Paths and data": "", Paths: "path", Data: "data" });
  const show = (/** @type {Child} */ content) =>
    render(
      heading(
        "Search",
        request.q && printable(`“${request.q}” in ${request.path === "/" ? "the whole tree" : request.path}`),
      ),
      tabs(
        "Scope",
        scopes.map(([title, scope]) => [title, `/ui/search${query({ ...request, in: scope })}`, scope === request.in]),
      ),
      content,
    );
  /** @type {Hit[]} */
  const hits = [];

  /** @param {Scan<Hit>} scan @param {boolean} isRunning */
  function draw(scan, isRunning) {
    const nothing = isRunning
      ? loading()
      : empty("search", "No matches", "The search covers only the nodes that you may read.");
    const list = hits.length
      ? h(
          "ul.nodes",
          {},
          hits.map((hit) => hitView(hit, request.q)),
        )
      : nothing;
    const more = scan.next && h("footer", {}, progress(scan), button("Find more", !isRunning && (() => run(scan))));
    show(
      card(
        "Results",
        h("span.muted", { role: "status" }, plural(hits.length, "match", "matches"), scan.next && " so far"),
        list,
        more,
      ),
    );
  }

  /** @param {Scan<Hit>} [scan] */
  async function run(scan) {
    const enough = hits.length + HITS_PER_STEP;
    do {
      if (scan) draw(scan, true);
      const result = await get("search", { ...request, ...scan?.next });
      if (result instanceof Failure) return show(failed(result, retry()));
      hits.push(...result.rows.sort((a, b) => a.path.localeCompare(b.path)));
      scan = result;
    } while (scan.next && hits.length < enough && !signal.aborted);
    draw(scan, false);
  }

  if (request.q) run();
  else
    show(
      h(
        "div.card",
        {},
        empty("search", "Search the tree", "Press / and type part of a name, a path or a node's data."),
      ),
    );
}
