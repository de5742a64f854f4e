// The pages that scan the whole tree: search results and rankings. Both fill while the server works through it.

import { Failure, get, query } from "./api.js";
import { h } from "./dom.js";
import { count, date, plural, printable, size } from "./format.js";
import { navigate, nodeUrl } from "./router.js";
import { button, card, empty, failed, heading, loading, muted, nodeIcon, nodeLink, table, tabs } from "./widgets.js";

const HITS_PER_STEP = 100;
const RANKS = 25;
const RANKINGS = [
  { by: "bytes", title: "Largest", column: "Data", format: size },
  { by: "children", title: "Most children", column: "Children", format: count },
  { by: "watchers", title: "Most watched", column: "Watchers on this server", format: count },
  { by: "mtime", title: "Recently modified", column: "Modified", format: date },
];

/** @param {Scan<unknown>} scan */
const progress = ({ next, slots }) =>
  next && h("progress", { value: next.slot / slots, "aria-label": "Progress of the scan" });

const retry = () => button("Try again", () => navigate());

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

/** @param {View} view */
export async function topPage({ rest, render, signal }) {
  const { by, title, column, format } = RANKINGS.find(({ by }) => by === rest) ?? RANKINGS[0];
  const show = (/** @type {Child} */ content) =>
    render(
      heading(
        "Top nodes",
        "Among the nodes that you may read",
        button("Refresh", () => navigate()),
      ),
      tabs(
        "Ranking",
        RANKINGS.map((ranking) => [ranking.title, `/ui/top/${ranking.by}`, ranking.by === by]),
      ),
      content,
    );
  /** @type {Responses["top"]} */
  let scan = { rows: [], slots: 0, next: null };
  do {
    const result = await get("top", { by, ...scan.next });
    if (result instanceof Failure) return show(failed(result, retry()));
    const rows = [...scan.rows, ...result.rows].sort((a, b) => b.score - a.score).slice(0, RANKS);
    scan = { ...result, rows };
    const bar = (/** @type {number} */ score) =>
      by !== "mtime" && h("progress", { value: score / rows[0].score, "aria-hidden": true });
    const list = table(title, rows, [
      { title: "Node", cell: ({ path }) => nodeLink(path) },
      { title: column, number: true, cell: ({ score }) => [format(score), bar(score)] },
    ]);
    const nothing = empty(
      "ranking",
      "Nothing to rank",
      by === "watchers" ? "No client of this server watches a node." : "Nodes appear here once clients write them.",
    );
    show(card(title, progress(scan), rows.length ? list : scan.next ? loading() : nothing));
  } while (scan.next && !signal.aborted);
}
