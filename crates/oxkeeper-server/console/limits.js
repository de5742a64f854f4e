// The Limits page: the clients that an administrator has capped or blocked, and the form for that.

import { Failure, get, poll, send } from "./api.js";
import { field, h } from "./dom.js";
import { count, duration, plural, printable } from "./format.js";
import { notesOf, sessionsLink, textField } from "./incident.js";
import { account } from "./login.js";
import { navigate } from "./router.js";
import { button, card, dialog, empty, failed, heading, muted, table, toast } from "./widgets.js";

const INTERVAL_MS = 3000;

/** @param {string} target */
export function limitClient(target) {
  const { element, show, fail } = dialog("Limit a client");
  const check = (/** @type {string} */ id, /** @type {string} */ label) =>
    h("label.check", {}, h("input", { id, type: "checkbox" }), label);
  const content = [
    h("p", {}, "A capped client is slowed and keeps its session. A blocked one is disconnected from all servers."),
    h(
      "div.filters",
      {},
      textField("Address, identity or session ID", "limit-target", target),
      textField("Requests per second on each server", "limit-rate", "100"),
      textField("Duration", "limit-for", "10m"),
      check("limit-block", "Block it instead"),
      check("limit-force", "Even if that includes me"),
    ),
  ];
  show(content, [button("Cancel", () => element.close()), h("button.danger", {}, "Set limit")], async () => {
    const result = await send("POST", "incident/limit", {
      target: field("limit-target").value,
      for: field("limit-for").value,
      force: String(field("limit-force").checked),
      ...(field("limit-block").checked ? { block: "true" } : { rate: field("limit-rate").value }),
    });
    if (result instanceof Failure) return fail(result.message);
    element.close();
    toast("Limit set");
    navigate("/ui/limits");
  });
}

/** @param {string} target */
async function remove(target) {
  const result = await send("POST", "incident/limit", { target, remove: "true" });
  toast(result instanceof Failure ? result.message : "Limit removed");
  navigate();
}

/** @param {Responses["incident/limits"]} report */
function limitsCard({ rows }) {
  const list = table("Limits", rows, [
    { title: "Client", cell: ({ target }) => sessionsLink(target) },
    { title: "Limit", cell: ({ rate }) => (rate === null ? "Blocked" : `${count(rate)} requests/s`) },
    { title: "Remaining", number: true, cell: ({ remaining_ms }) => duration(remaining_ms) },
    { title: "Connections", number: true, rank: "secondary", cell: ({ connections }) => count(connections) },
    { title: "Set by", rank: "minor", cell: ({ by }) => printable(by) },
    { title: "Action", cell: ({ target }) => account.writable && button("Remove", () => remove(target)) },
  ]);
  return card(
    "In force",
    muted(plural(rows.length, "limit")),
    rows.length ? list : empty("plug", "No limits", "No client is capped or blocked."),
  );
}

/** @param {View} view */
export function limitsPage({ render, signal }) {
  poll(signal, INTERVAL_MS, async () => {
    const report = await get("incident/limits");
    const add = account.writable && button("Limit a client", () => limitClient(""));
    render(
      heading("Limits", "Clients that are capped or blocked on all servers", add),
      report instanceof Failure ? failed(report) : [notesOf(report), limitsCard(report)],
    );
  });
}
