// The dialogs that export and delete a subtree.

import { Failure, get, send } from "./api.js";
import { field, h, patch } from "./dom.js";
import { count, plural, printable, sentence } from "./format.js";
import { nameOf, navigate, nodeUrl, parentOf } from "./router.js";
import { button, code, dialog, download, gauge, notice, toast } from "./widgets.js";

/** Requests in a row that may leave the subtree no smaller. */
const STALLS_MAX = 20;

/** @param {Znode} node */
export async function exportSubtree({ path }) {
  const { element, show, fail } = dialog(`Export ${printable(path)}`);
  const close = h("button", { autofocus: true }, "Close");
  const say = (/** @type {Child} */ content) => show(content, [close], () => element.close());
  say(h("p", {}, "Reading the subtree…"));
  const result = await get("export", { path });
  if (!element.open) return;
  if (result instanceof Failure) {
    say(h("p", {}, "Nothing was exported."));
    return fail(result.message);
  }
  const { file, nodes, ephemerals, masked } = result;
  download(`${nameOf(path) || "root"}.json`, file);
  const advice = "These ACLs cannot be restored. Export with ADMIN permission to keep them.";
  say([
    notice(
      "good",
      `Exported ${plural(nodes, "node")}`,
      ephemerals > 0 && h("p", {}, `Skipped ${plural(ephemerals, "ephemeral node")}.`),
    ),
    masked > 0 && notice("warn", `Masked digests in ${plural(masked, "node")}`, h("p", {}, advice)),
    h("p", {}, "To restore the file, run ", code("oxkeeper cli import -R PATH FILE"), "."),
  ]);
}

/**
 * Sends requests until the subtree is gone or `signal` aborts. `remaining` is null if it is unknown.
 * @param {Znode} node @param {AbortSignal} signal @param {(deleted: number, remaining: number) => void} report
 * @returns {Promise<Deletion>}
 */
async function deleteAll({ path, czxid }, signal, report) {
  for (let deleted = 0, fewest = Infinity, stalls = 0; ;) {
    /** @type {Deletion | Failure} */
    const result = await send("DELETE", "subtree", { path, czxid });
    if (result instanceof Failure) {
      const now = await get("subtree", { path });
      const remaining = now instanceof Failure ? (now.status === 404 ? 0 : null) : now.nodes;
      return { deleted, remaining, error: result.message };
    }
    const { remaining, error } = result;
    deleted += result.deleted;
    if (error || !remaining || signal.aborted) return { deleted, remaining, error: error && sentence(error) };
    stalls = remaining < fewest ? 0 : stalls + 1;
    fewest = Math.min(fewest, remaining);
    if (stalls === STALLS_MAX)
      return { deleted, remaining, error: "Clients create nodes as fast as they are deleted. Stop them first." };
    report(deleted, remaining);
  }
}

/** @param {Znode} node */
export async function deleteSubtree(node) {
  const { element, show, fail } = dialog("Delete this subtree?");
  const path = printable(node.path);
  const say = (/** @type {Child} */ content) =>
    show(content, [h("button", { autofocus: true }, "Close")], () => element.close());
  say(h("p", {}, "Checking your permissions…"));
  const preview = await get("subtree", { path: node.path });
  if (!element.open) return;
  if (preview instanceof Failure) {
    say(h("p", {}, "Nothing was deleted."));
    return fail(preview.message);
  }

  async function run(/** @type {number} */ total) {
    const stopping = new AbortController();
    const stop = (/** @type {Event | void} */ event) => {
      event?.preventDefault();
      stopping.abort();
    };
    // Escape stops too, but leaves the dialog open for the result.
    element.oncancel = stop;
    element.addEventListener("close", stop);
    const progress = h("div");
    /** @param {number} deleted @param {number} remaining */
    const report = (deleted, remaining) =>
      patch(
        progress,
        gauge("Deleting", `${count(deleted)} of ${count(deleted + remaining)}`, deleted / (deleted + remaining)),
      );
    report(0, total);
    show(progress, [h("button", { autofocus: true }, "Stop")], stop);
    const { deleted, remaining, error } = await deleteAll(node, stopping.signal, report);
    element.oncancel = null;
    if (remaining === 0) {
      element.close();
      toast(`Deleted ${plural(deleted, "node")}`);
      return navigate(nodeUrl(parentOf(node.path)));
    }
    const rest =
      remaining === null
        ? `At least ${plural(deleted, "node")} deleted. The server cannot count what remains of ${path}.`
        : `${plural(deleted, "node")} deleted. ${path} remains with ${plural(remaining - 1, "descendant")}.`;
    if (!element.isConnected) document.body.append(element);
    say(notice("warn", "The deletion did not finish", h("p", {}, rest)));
    if (error) fail(error);
  }

  const { nodes, ephemerals } = preview;
  const consequence = "Their owners will lose any locks and registrations that they stand for.";
  const content = [
    h(
      "p",
      {},
      code(path),
      ` and everything below it will be removed: ${plural(nodes, "node")}, and any that clients add meanwhile. This is not atomic. Export the subtree first to keep a copy.`,
    ),
    ephemerals > 0 && notice("warn", `This includes ${plural(ephemerals, "ephemeral node")}`, h("p", {}, consequence)),
    h(
      "label",
      {},
      "Type the path to confirm",
      h("input", { id: "confirmation", autofocus: true, autocomplete: "off" }),
    ),
  ];
  const actions = [button("Cancel", () => element.close()), h("button.danger", {}, `Delete ${plural(nodes, "node")}`)];
  show(content, actions, () =>
    [path, node.path].includes(field("confirmation").value) ? run(nodes) : fail(`Type ${path} exactly.`),
  );
}
