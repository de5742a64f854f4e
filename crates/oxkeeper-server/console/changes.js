// The Changes page: who changed a node or a subtree, read once from the server's transaction logs.

import { Failure, get } from "./api.js";
import { decode, hexDump } from "./data.js";
import { field, h, submitting } from "./dom.js";
import { count, date, plural, printable, size, zone } from "./format.js";
import { CLIENT_COLUMNS, notesOf, sinceField, textField } from "./incident.js";
import { changesUrl, navigate } from "./router.js";
import { badge, button, card, code, empty, facts, failed, gauge, heading, muted, nodeLink, toast } from "./widgets.js";

const ROWS = 200;

/** @param {string} label @param {Value | null} value */
function valueView(label, value) {
  if (!value) return null;
  const text = value.acl?.join("\n") ?? value.text ?? hexDump(decode(value.base64));
  const detail = value.acl ? "ACL" : `${value.truncated ? "the beginning of " : ""}${size(value.bytes)}`;
  return h(
    "figure",
    {},
    h("figcaption.muted", {}, `${label} (${detail})`),
    text && h("pre.value", { tabindex: 0, class: Boolean(value.base64) && "hex" }, printable(text)),
  );
}

/** Without HTTPS there is no clipboard API, so the command is only selected. @param {string} caption @param {string} command */
function undoView(caption, command) {
  const copy = async (/** @type {{currentTarget: Element}} */ { currentTarget }) => {
    getSelection()?.selectAllChildren(currentTarget.previousElementSibling ?? currentTarget);
    await navigator.clipboard?.writeText(command).then(
      () => toast("Copied"),
      () => {},
    );
  };
  return h(
    "figure",
    {},
    h("figcaption.muted", {}, `To ${caption}, run this in oxkeeper cli`),
    h("div.command", {}, h("pre.value", { tabindex: 0 }, printable(command)), h("button", { onclick: copy }, "Copy")),
  );
}

/** @param {Change} change */
function changeView(change) {
  const { time_ms, zxid, operation, path, old, undo } = change;
  const tone = /^delete/i.test(operation) ? "bad" : /^create/i.test(operation) ? "good" : "info";
  return h(
    "li.stack",
    {},
    h("div.actions", {}, badge(tone, printable(operation)), nodeLink(path), muted(date(time_ms))),
    facts([
      ...Object.values(CLIENT_COLUMNS).map(({ title, cell }) => /** @type {[string, Child]} */ ([title, cell(change)])),
      ["zxid", code(zxid)],
    ]),
    (old || change.new) && h("div.columns", {}, valueView("Before", old), valueView("After", change.new)),
    undo && undoView("undo it", undo),
  );
}

/** @param {Responses["incident/changes"]} report */
function resultCard({ rows, from_ms, from_zxid, undo_siblings }) {
  return card(
    `${plural(rows.length, "change")}, newest first`,
    from_zxid && muted(`Searched back to ${date(from_ms)}, zxid ${from_zxid}`),
    rows.length
      ? h(
          "ul.changes",
          {},
          undo_siblings && h("li", {}, undoView("restore everything that the last deletion removed", undo_siblings)),
          rows.toReversed().map(changeView),
        )
      : empty("history", "No changes", "The logs hold no change to this path in this period."),
  );
}

/** @param {Responses["incident/changes"]["progress"]} progress @param {() => void} cancel */
function progressCard(progress, cancel) {
  const { transactions = 0, bytes = 0, total_bytes = 0 } = progress ?? {};
  return card(
    "Reading the transaction logs",
    button("Cancel", cancel),
    gauge(`${count(transactions)} transactions`, `${size(bytes)} of ${size(total_bytes)}`, bytes / (total_bytes || 1)),
  );
}

/** @param {View} view */
export async function changesPage({ params, render, signal }) {
  const [path, since] = [params.get("path") ?? "", params.get("since") ?? ""];
  const recursive = params.get("recursive") === "true";
  const onsubmit = submitting(() =>
    navigate(changesUrl(field("path").value, field("recursive").checked, field("since").value)),
  );
  const show = (/** @type {Child[]} */ ...content) =>
    render(
      heading(
        "Changes",
        path ? ["To ", nodeLink(path), recursive && " and its descendants"] : "From the transaction logs",
      ),
      h(
        "form.filters",
        { "data-key": location.search, onsubmit },
        textField("Path", "path", path, "For example, /app/config"),
        sinceField(since),
        h("label.check", {}, h("input", { id: "recursive", type: "checkbox", checked: recursive }), "With descendants"),
        h("button", {}, "Show"),
      ),
      content,
    );
  const prompt = (/** @type {string} */ title, /** @type {string} */ text) =>
    show(h("div.card", {}, empty("history", title, text)));
  if (!path) return prompt("Find out who changed a node", "Enter its path. The node need not exist any more.");

  let isCancelled = false;
  const cancel = () => {
    isCancelled = true;
    prompt("Cancelled", "Choose Show to start again.");
  };
  show(progressCard(undefined, cancel));
  let report = await get("incident/changes", {
    path,
    recursive: recursive ? "true" : "",
    since,
    zone: zone(),
    limit: ROWS,
  });
  while (!(report instanceof Failure) && report.scan != null) {
    const { scan, progress } = report;
    if (isCancelled || signal.aborted) return void get("incident/changes", { scan, cancel: "true" });
    show(progressCard(progress, cancel));
    report = await get("incident/changes", { scan });
  }
  if (!isCancelled) show(report instanceof Failure ? failed(report) : [notesOf(report), resultCard(report)]);
}
