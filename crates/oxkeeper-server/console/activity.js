// The Activity page: the busiest clients, and the busiest or fastest-growing subtrees of the whole ensemble.

import { Failure, get, poll, query } from "./api.js";
import { field, h, submitting } from "./dom.js";
import { UNKNOWN, count, duration, plural, printable, rate, size } from "./format.js";
import { CLIENT_COLUMNS, codeOrUnknown, notesOf, sessionsLink, textField } from "./incident.js";
import { activityTabs } from "./rankings.js";
import { navigate } from "./router.js";
import { button, card, empty, failed, heading, muted, nodeLink, table } from "./widgets.js";

const INTERVAL_MS = 3000;
const ROWS = 25;

/** @typedef {(title: string, sort: string) => {title: Child, sorted: boolean}} Sortable */

/** @param {Load} row @param {number | null} value @param {(value: number) => string} format */
const measured = ({ estimated }, value, format) =>
  value === null ? UNKNOWN : `${estimated && value ? "~" : ""}${format(value)}`;

/** @param {number | null} value @param {(value: number) => string} format */
const signed = (value, format) => (value === null ? UNKNOWN : `${value < 0 ? "−" : "+"}${format(Math.abs(value))}`);

/** @param {Load} row */
const requestsOf = ({ reads_per_second: reads, writes_per_second: writes }) =>
  reads === null ? null : reads + (writes ?? 0);

/** @param {Sortable} sortable @returns {Column<Load>[]} */
const loadColumns = (sortable) => [
  {
    ...sortable("Requests/s", "requests"),
    number: true,
    rank: "secondary",
    cell: (row) => measured(row, requestsOf(row), rate),
  },
  { title: "Writes/s", number: true, rank: "secondary", cell: (row) => measured(row, row.writes_per_second, rate) },
  {
    ...sortable("Traffic/s", "bytes"),
    rank: "minor",
    number: true,
    cell: (row) => measured(row, row.bytes_per_second, (bytes) => size(Math.round(bytes))),
  },
  {
    ...sortable("Server time/s", "time"),
    rank: "minor",
    number: true,
    cell: (row) => measured(row, row.server_ms_per_second, duration),
  },
];

/** A narrow window has no columns for the address and the identity, so they go below the session. @param {Client} row */
const clientCell = (row) => [
  CLIENT_COLUMNS.session.cell(row),
  [row.address, row.identity].map((text) => text && h("div.narrow", {}, codeOrUnknown(text))),
];

/** @param {Responses["incident/top_clients"]} report @param {string} by @param {Sortable} sortable */
function clientsCard({ rows, window_seconds }, by, sortable) {
  const group = by === "address" ? "address" : "identity";
  const { session, address, identity } = CLIENT_COLUMNS;
  /** @type {Column<Client>[]} */
  const names =
    by === "session"
      ? [
          { ...session, cell: clientCell },
          { ...address, rank: "secondary" },
          { ...identity, rank: "secondary" },
        ]
      : [{ ...CLIENT_COLUMNS[group], cell: (/** @type {Client} */ row) => sessionsLink(row[group]) }];
  const list = table("Top clients", rows, [
    ...names,
    { title: "Servers", rank: "minor", cell: ({ servers }) => servers?.join(", ") || UNKNOWN },
    ...loadColumns(sortable),
    {
      title: "Busiest path",
      cell: ({ top_path, node }) => (top_path ? nodeLink(top_path, node ?? top_path) : UNKNOWN),
    },
  ]);
  return card(
    "Top clients",
    muted(`Over the last ${duration(1000 * window_seconds)}`),
    rows.length ? list : empty("pulse", "No activity", "Clients appear here when they send requests."),
  );
}

/** @param {Responses["incident/top_paths"]} report @param {Sortable} sortable */
function pathsCard({ rows, window_seconds, growth_seconds }, sortable) {
  const list = table("Top paths", rows, [
    { title: "Subtree", cell: ({ path, node }) => nodeLink(path, node) },
    ...loadColumns(sortable),
    { title: "Busiest host", rank: "secondary", cell: ({ top_client }) => sessionsLink(top_client) },
    { title: "Nodes", number: true, rank: "minor", cell: ({ nodes }) => count(nodes) },
    { title: "Data", number: true, rank: "minor", cell: ({ data_bytes }) => size(data_bytes) },
    {
      ...sortable("Growth", "growth"),
      number: true,
      cell: ({ nodes_growth, bytes_growth }) =>
        nodes_growth === null
          ? UNKNOWN
          : `${signed(nodes_growth, (nodes) => plural(nodes, "node"))}, ${signed(bytes_growth, size)}`,
    },
  ]);
  const growth = growth_seconds ? `, growth over ${duration(1000 * growth_seconds)}` : "";
  return card(
    "Top paths",
    muted(
      `Rates over the last ${duration(1000 * window_seconds)}${growth}. Rows include descendants, except the starting node's.`,
    ),
    rows.length ? list : empty("pulse", "No activity", "Subtrees appear here when clients use them."),
  );
}

/** @param {View} view */
export function activityPage({ rest, params, render, signal }) {
  const isPaths = rest === "paths";
  const [by, sort] = [params.get("by") ?? "session", params.get("sort") ?? "requests"];
  const [path, depth] = [params.get("path") ?? "/", params.get("depth") ?? "3"];
  const change = (/** @type {Params} */ changes) =>
    navigate(location.pathname + query({ ...Object.fromEntries(params), ...changes }));
  /** @type {Sortable} */
  const sortable = (title, key) => ({ title: button(title, () => change({ sort: key })), sorted: sort === key });
  const head = () => [
    heading("Activity", isPaths ? `Subtrees of ${printable(path)} on all servers` : "Clients of all servers"),
    activityTabs(isPaths ? "paths" : by),
    isPaths &&
      h(
        "form.filters",
        {
          "data-key": depth + path,
          onsubmit: submitting(() => change({ path: field("path").value, depth: field("depth").value })),
        },
        textField("Below", "path", path),
        h("label.short", {}, "Depth", h("input", { id: "depth", type: "number", min: 1, value: depth })),
        h("button", {}, "Show"),
      ),
  ];
  /** @template {Findings<Load>} T @param {T | Failure} report @param {(report: T) => Child} view */
  function show(report, view) {
    if (report instanceof Failure) return render(head(), failed(report));
    const legend = report.rows.some(({ estimated }) => estimated) && h("p.muted", {}, "~ marks an estimate.");
    render(head(), notesOf(report), view(report), legend);
  }
  poll(signal, INTERVAL_MS, async () => {
    if (isPaths)
      show(await get("incident/top_paths", { path, depth, sort, limit: ROWS }), (report) =>
        pathsCard(report, sortable),
      );
    else
      show(await get("incident/top_clients", { by, sort, limit: ROWS }), (report) => clientsCard(report, by, sortable));
  });
}
