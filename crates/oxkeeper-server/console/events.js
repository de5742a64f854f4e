// The Events page: elections, stalls and other events of all servers, newest first.

import { Failure, get, poll, query } from "./api.js";
import { field, h, submitting } from "./dom.js";
import { UNKNOWN, date, duration, plural, printable, sentence, zone } from "./format.js";
import { notesOf, serverName, sinceField } from "./incident.js";
import { navigate } from "./router.js";
import { badge, card, empty, failed, heading, muted, sessionLink, table } from "./widgets.js";

const INTERVAL_MS = 5000;
const ROWS = 500;

/** Links each session that the text names. @param {string} text */
const linked = (text) =>
  printable(sentence(text))
    .split(/(?<=session )(0x[\da-f]+)/i)
    .map((part, index) => (index % 2 ? sessionLink(part) : part));

/** @param {Responses["incident/events"]} report */
function eventsCard({ rows }) {
  const list = table("Events", rows.toReversed(), [
    { title: "Time", cell: ({ time_ms }) => date(time_ms) },
    { title: "Server", cell: ({ server }) => serverName(server) },
    { title: "Kind", cell: ({ kind }) => badge("plain", printable(kind)) },
    {
      title: "Duration",
      number: true,
      cell: ({ duration_ms }) => (duration_ms === null ? UNKNOWN : duration(duration_ms)),
    },
    { title: "Description", cell: ({ text }) => h("span.path.prose", {}, linked(text)) },
  ]);
  return card(
    "Newest first",
    muted(plural(rows.length, "event")),
    rows.length
      ? h("div.events", {}, list)
      : empty("clock", "No events", "No server recorded an event in this period."),
  );
}

/** @param {View} view */
export function eventsPage({ params, render, signal }) {
  const since = params.get("since") ?? "";
  const onsubmit = submitting(() => navigate(`/ui/events${query({ since: field("since").value })}`));
  poll(signal, INTERVAL_MS, async () => {
    const report = await get("incident/events", { since, zone: zone(), limit: ROWS });
    render(
      heading("Events", "Elections, membership changes, stalls, repairs and mass expiries on all servers"),
      h("form.filters", { "data-key": since, onsubmit }, sinceField(since), h("button", {}, "Show")),
      report instanceof Failure ? failed(report) : [notesOf(report), eventsCard(report)],
    );
  });
}
