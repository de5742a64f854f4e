// The Sessions page: the list, and one session with its ephemerals and watches.

import { Failure, get, poll } from "./api.js";
import { field, h } from "./dom.js";
import { UNKNOWN, count, date, duration, plural } from "./format.js";
import {
  badge,
  button,
  card,
  code,
  empty,
  facts,
  failed,
  heading,
  icon,
  nodeLink,
  pager,
  sessionLink,
  table,
} from "./widgets.js";

const INTERVAL_MS = 3000;
const LIMITS =
  "Watches are known for this server's clients. Other servers report addresses and traffic if they allow the cons command.";

/** @param {Session} session */
const serverOf = ({ server, watches }) =>
  server === null ? UNKNOWN : watches !== null ? "This server" : `Server ${server}`;

/** @param {View} view */
export const sessionsPage = (view) => (view.rest ? detailPage(view) : listPage(view));

/** @param {View} view */
function listPage({ render, signal }) {
  const request = { q: "", sort: "", offset: 0 };
  const change = (/** @type {Partial<typeof request>} */ changes) => {
    Object.assign(request, { offset: 0 }, changes);
    refresh();
  };
  /** @param {string} title @param {"ephemerals" | "watches" | "received" | "sent"} sort */
  const sortable = (title, sort) => ({
    title: button(title, () => change({ sort: request.sort === sort ? "" : sort })),
    number: true,
    sorted: request.sort === sort,
    cell: (/** @type {Session} */ session) => count(session[sort]),
  });
  const refresh = poll(signal, INTERVAL_MS, async () => {
    const result = await get("sessions", request);
    if (result instanceof Failure) return render(heading("Sessions", null), failed(result));
    const { rows, total, offset, pageSize } = result;
    const label = "Filter by ID or address";
    const oninput = () => change({ q: field("filter").value });
    const filter = h("input", {
      id: "filter",
      type: "search",
      placeholder: label,
      "aria-label": label,
      value: request.q,
      oninput,
    });
    const list = table("Sessions", rows, [
      { title: "Session", cell: ({ id }) => sessionLink(id) },
      { title: "Client address", cell: ({ address }) => code(address ?? UNKNOWN) },
      { title: "Connected to", cell: serverOf },
      { title: "Timeout", number: true, cell: ({ timeout }) => duration(timeout) },
      sortable("Ephemerals", "ephemerals"),
      sortable("Watches", "watches"),
      sortable("Packets in", "received"),
      sortable("Packets out", "sent"),
    ]);
    const nothing = empty(
      "plug",
      "No sessions",
      request.q ? "No session matches the filter." : "Sessions appear here when clients connect.",
    );
    const turn = (/** @type {number} */ to) => to >= 0 && to < total && (() => change({ offset: to }));
    const pages = pager(
      `${count(offset + 1)}–${count(offset + rows.length)} of ${count(total)}`,
      turn(offset - pageSize),
      turn(offset + pageSize),
    );
    render(
      heading("Sessions", plural(total, "session")),
      card("Clients", h("div.search", {}, icon("search"), filter), rows.length ? list : nothing, pages),
      rows.some(({ watches }) => watches === null) && h("p.muted", {}, LIMITS),
    );
  });
}

/** @param {string} title @param {number | null} total @param {string[]} paths */
function pathsCard(title, total, paths) {
  const hidden = (total ?? 0) - paths.length;
  return card(
    title,
    badge("plain", count(total)),
    h(
      "ul.lines",
      {},
      paths.map((path) => h("li", {}, nodeLink(path))),
    ),
    !total && h("p.note", {}, total === null ? "Only the console of the client's own server shows these." : "None."),
    hidden > 0 && h("p.note", {}, `${plural(hidden, "path")} not shown: beyond the first 200, or hidden by an ACL.`),
  );
}

/** @param {View} view */
function detailPage({ rest: id, render, signal }) {
  poll(signal, INTERVAL_MS, async () => {
    const session = await get("session", { id });
    const trail = h("ol", {}, h("li", {}, h("a", { href: "/ui/sessions" }, "Sessions")), h("li", {}, id));
    const head = [h("nav.breadcrumbs", { "aria-label": "Path" }, trail), heading(`Session ${id}`, null)];
    if (session instanceof Failure) return render(head, failed(session));
    const connection = facts([
      ["Client address", code(session.address ?? UNKNOWN)],
      ["Connected to", serverOf(session)],
      ["Connected since", date(session.established)],
      ["Timeout", duration(session.timeout)],
      ["Packets in", count(session.received)],
      ["Packets out", count(session.sent)],
    ]);
    const lists = [
      pathsCard("Ephemeral nodes", session.ephemerals, session.ephemeralPaths),
      pathsCard("Watches", session.watches, session.watchedPaths),
    ];
    render(head, card("Connection", null, connection), h("div.columns", {}, lists));
  });
}
