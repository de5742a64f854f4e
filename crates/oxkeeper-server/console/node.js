// The cards that describe one znode.

import { asText, decode, hexDump, isJson, jsonTokens } from "./data.js";
import { h } from "./dom.js";
import { count, date, duration, printable, size } from "./format.js";
import { nameOf } from "./router.js";
import { badge, button, card, code, facts, gauge, muted, nodeLink, sessionLink, table } from "./widgets.js";

/** Laying out a megabyte of text on every change would freeze the page. */
const SHOWN_BYTES_MAX = 64 << 10;
const PERMISSIONS = ["read", "write", "create", "delete", "admin"];

/** @param {Bytes} bytes @param {string} format @returns {Child} */
function formatted(bytes, format) {
  if (format === "Hex") return hexDump(bytes);
  const text = new TextDecoder().decode(bytes);
  if (format === "Text") return printable(text.replaceAll("\r\n", "\n"));
  return jsonTokens(text).map(({ text, kind }) => (kind ? h(`span.${kind}`, {}, printable(text)) : text));
}

/** @param {string} name @param {Bytes} bytes */
function download(name, bytes) {
  const href = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
  h("a", { href, download: name }).dispatchEvent(new MouseEvent("click"));
  URL.revokeObjectURL(href);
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

/** @param {Znode} node */
export function aclCard({ acl }) {
  const rows = table("ACL entries", acl, [
    { title: "Identity", cell: ({ scheme, id }) => h("code.path", {}, printable(`${scheme}:${id}`)) },
    {
      title: "Permissions",
      cell: ({ perms }) => PERMISSIONS.map((name, bit) => (perms & (1 << bit)) !== 0 && [badge("plain", name), " "]),
    },
  ]);
  return card("ACL", null, rows);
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
