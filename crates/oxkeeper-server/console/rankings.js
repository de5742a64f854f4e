// The tabs of the Activity page, and those of them that rank the nodes by a scan of the tree.

import { Failure, get } from "./api.js";
import { h } from "./dom.js";
import { count, date, size } from "./format.js";
import { navigate } from "./router.js";
import { progress, retry } from "./search.js";
import { button, card, empty, failed, heading, loading, nodeLink, table, tabs } from "./widgets.js";

const RANKS = 25;
const RANKINGS = [
  { by: "bytes", title: "Largest", column: "Data", format: size },
  { by: "children", title: "Most children", column: "Children", format: count },
  { by: "watchers", title: "Most watched", column: "Watchers on this server", format: count },
  { by: "mtime", title: "Recently modified", column: "Modified", format: date },
];
const TABS = [
  { by: "session", title: "Sessions", url: "/ui/activity" },
  { by: "address", title: "Addresses", url: "/ui/activity?by=address" },
  { by: "identity", title: "Identities", url: "/ui/activity?by=identity" },
  { by: "paths", title: "Paths and growth", url: "/ui/activity/paths" },
  ...RANKINGS.map(({ by, title }) => ({ by, title, url: `/ui/top/${by}` })),
];

/** @param {string} current */
export const activityTabs = (current) =>
  tabs(
    "Ranking",
    TABS.map(({ by, title, url }) => [title, url, by === current]),
  );

/** @param {View} view */
export async function topPage({ rest, render, signal }) {
  const { by, title, column, format } = RANKINGS.find(({ by }) => by === rest) ?? RANKINGS[0];
  const show = (/** @type {Child} */ content) =>
    render(
      heading(
        "Activity",
        "Among the nodes that you may read",
        button("Refresh", () => navigate()),
      ),
      activityTabs(by),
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
