// The cards that describe one znode.

import { Failure } from "./api.js";
import { asText, decode, hexDump, isJson, jsonTokens } from "./data.js";
import { h } from "./dom.js";
import { UNKNOWN, count, date, duration, plural, printable, size } from "./format.js";
import { monitor } from "./health.js";
import { CLIENT_COLUMNS, notesOf } from "./incident.js";
import { nameOf, nodeUrl } from "./router.js";
import { badge, button, card, code, download, facts, gauge, muted, nodeLink, sessionLink, table } from "./widgets.js";

/** Laying out a megabyte of text on every change would freeze the page. */
const SHOWN_BYTES_MAX = 64 << 10;
const OWNERS_MAX = 20;

/** @param {Bytes} bytes @param {string} format @returns {Child} */
function formatted(bytes, format) {
  if (format === "Hex") return hexDump(bytes);
  const text = new TextDecoder().decode(bytes);
  if (format === "Text") return printable(text.replaceAll("\r\n", "\n"));
  return jsonTokens(text).map(({ text, kind }) => (kind ? h(`span.${kind}`, {}, printable(text)) : text));
}

/** @param {Znode} node @param {string} chosen The format, or "" for the best one. @param {(format: string) => void} choose */
export function dataCard(node, chosen, choose) {
  const bytes = decode(node.data);
  if (!bytes.length)
    return card(
      "Data",
      null,
      h("p.note", {}, node.data === null ? "This node has no data (null)." : "This node's data is empty."),
    );
  const text = asText(bytes);
  const formats = isJson(text) ? ["JSON", "Text", "Hex"] : text === null ? ["Hex", "Text"] : ["Text", "Hex"];
  const format = formats.includes(chosen) ? chosen : formats[0];
  const choices = formats.map((name) =>
    h("button", { "aria-pressed": String(name === format), onclick: () => choose(name) }, name),
  );
  const save = button("Download", () => download(nameOf(node.path) || "root", bytes));
  return card(
    "Data",
    h("div.actions", {}, h("div.segments", { role: "group", "aria-label": "Format" }, choices), save),
    h("pre.data", { tabindex: 0, class: format.toLowerCase() }, formatted(bytes.subarray(0, SHOWN_BYTES_MAX), format)),
    bytes.length > SHOWN_BYTES_MAX &&
      h(
        "footer.muted",
        {},
        `The first ${size(SHOWN_BYTES_MAX)} of ${size(bytes.length)}. Download it to see the rest.`,
      ),
  );
}

/** @param {Znode} node */
export function statCard(node) {
  const entries = facts([
    ["Created", date(node.ctime)],
    ["Modified", date(node.mtime)],
    ["Watchers on this server", count(node.watchers)],
    ["Data version", String(node.version)],
    ["Child version", String(node.cversion)],
    ["ACL version", String(node.aversion)],
    ["czxid", code(node.czxid)],
    ["mzxid", code(node.mzxid)],
    ["pzxid", code(node.pzxid)],
    ["Owning session", node.owner && sessionLink(node.owner)],
    ["Time to live", node.ttl !== undefined && duration(node.ttl)],
  ]);
  return card("Stat", null, entries);
}

/** By the server's clock, in whole seconds. @param {number} ms */
const age = (ms) =>
  duration(1000 * Math.max(1, Math.round(((monitor.samples.at(-1)?.time ?? Date.now()) - ms) / 1000)));

/** @param {Responses["incident/owner"] | Failure} report */
export function ownersCard(report) {
  const title = "Holder and waiters";
  if (report instanceof Failure) return card(title, null, h("p.note", {}, printable(report.message)));
  const rows = table(title, report.rows.slice(0, OWNERS_MAX), [
    { title: "State", cell: ({ state }) => badge(state === "holder" ? "good" : "plain", state) },
    { title: "Node", cell: ({ path }) => h("a.path", { href: nodeUrl(path) }, printable(nameOf(path))) },
    ...Object.values(CLIENT_COLUMNS),
    { title: "Data", cell: ({ data }) => (data ? h("span.path", {}, printable(data)) : UNKNOWN) },
    { title: "Age", number: true, cell: ({ created_ms }) => h("span", { title: date(created_ms) }, age(created_ms)) },
  ]);
  const hidden = report.rows.length - OWNERS_MAX;
  const more = hidden > 0 && h("footer.muted", {}, `${plural(hidden, "more waiter")} not shown.`);
  return card(title, null, notesOf(report), report.rows.length > 0 && rows, more);
}

/** @param {Znode} node */
export function quotaCard({ quota }) {
  /** @param {string} label @param {Limit} limit @param {(value: number) => string} format */
  const usage = (label, { used, soft, hard }, format) => {
    const [limit, kind] = hard >= 0 ? [hard, "hard"] : [soft, "soft"];
    return limit >= 0 && gauge(label, `${format(used)} of ${format(limit)} (${kind} limit)`, Math.min(1, used / limit));
  };
  return (
    quota &&
    card(
      "Quota",
      h("div.actions", {}, muted("Set on"), nodeLink(quota.path)),
      usage("Nodes", quota.count, count),
      usage("Data", quota.bytes, size),
    )
  );
}
