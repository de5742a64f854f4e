// The dialogs that change the tree. An edit goes from the draft through its diff to a save with a version check.

import { Failure, get, send } from "./api.js";
import { asText, codecFor, decode, isJson, sameBytes } from "./data.js";
import { diffView } from "./diff.js";
import { field, h } from "./dom.js";
import { printable } from "./format.js";
import { childOf, navigate, nodeUrl, parentOf } from "./router.js";
import { button, code, dialog, notice, toast } from "./widgets.js";

/** @param {Znode} node */
const precondition = ({ path, version, czxid }) => ({ path, version, czxid });

const textArea = () =>
  /** @type {HTMLTextAreaElement} */ (h("textarea", { rows: 12, spellcheck: "false", autofocus: true }));

/** Asks before unsaved text is discarded, and returns the Cancel button. @param {HTMLDialogElement} element @param {() => boolean} isDirty */
export function protect(element, isDirty) {
  const closed = new AbortController();
  const cancel = (/** @type {Event | void} */ event) => {
    event?.preventDefault();
    if (!isDirty() || confirm("Discard your changes?")) element.close();
  };
  // Browsers let a page veto the "cancel" event only once in a row.
  element.addEventListener("keydown", (event) => event.key === "Escape" && !event.isComposing && cancel(event));
  element.addEventListener("cancel", cancel);
  element.addEventListener("close", () => closed.abort());
  addEventListener("beforeunload", (event) => isDirty() && event.preventDefault(), { signal: closed.signal });
  return button("Cancel", cancel);
}

/** @param {string} caption @param {Bytes} before @param {Bytes} after */
function changes(caption, before, after) {
  const [old, fresh] = [asText(before), asText(after)];
  if (old !== null && fresh !== null) return diffView(caption, old, fresh);
  const { show } = codecFor(before, after);
  return diffView(caption, show(before), show(after));
}

/** @param {Znode} node @param {() => void} onSaved */
export function editNode(node, onSaved) {
  const { element, show, fail } = dialog(`Edit ${printable(node.path)}`, "wide");
  const original = decode(node.data);
  const codec = codecFor(original);
  const draft = textArea();
  draft.value = codec.show(original);
  const cancel = protect(element, () => draft.value !== codec.show(original));
  /** The version that a save replaces. It differs from `node` after a conflict. */
  let base = node;

  function edit() {
    const conflict = base !== node && [
      notice(
        "warn",
        "Another client changed this node",
        h("p", {}, "Nothing was saved. Add their changes to your text, then review it again."),
      ),
      changes(`Their changes, now version ${base.version}`, original, decode(base.data)),
    ];
    show(
      [conflict, h("label", {}, `Your data, as ${codec.name}`, draft)],
      [cancel, h("button.primary", {}, "Review changes")],
      review,
    );
  }

  function review() {
    const [before, after] = [decode(base.data), codec.parse(draft.value)];
    if (!after) return fail("Enter pairs of hexadecimal digits, such as 0a ff.");
    if (sameBytes(before, after)) return fail("The node already holds this data.");
    const content = [
      isJson(asText(before)) && !isJson(asText(after)) && notice("warn", "The data is no longer valid JSON"),
      changes(`Changes to version ${base.version}`, before, after),
    ];
    const back = h("button", { type: "button", onclick: edit, autofocus: true }, "Back");
    show(content, [cancel, back, h("button.primary", {}, "Save")], () => save(after));
  }

  /** @param {Bytes} data */
  async function save(data) {
    const result = await send("PUT", "node", precondition(base), data);
    if (result instanceof Failure) {
      const current = result.status === 409 ? await get("node", { path: node.path }) : result;
      if (current instanceof Failure) return fail(`${current.message} Your text is kept; choose Back to see it.`);
      base = current;
      // An earlier attempt may have been applied although its response was lost.
      if (!sameBytes(decode(current.data), data)) return edit();
    }
    element.close();
    toast("Saved");
    onSaved();
  }

  edit();
}

/** @param {Znode} parent */
export function createChild(parent) {
  const { element, show, fail } = dialog(`New node in ${printable(parent.path)}`, "wide");
  const draft = textArea();
  const content = [
    h("label", {}, "Name", h("input", { id: "name", required: true, autofocus: true, autocomplete: "off" })),
    h("label", {}, "Data, as UTF-8 text", draft),
    h("p.muted", {}, "The node is persistent and gets its parent's ACL."),
  ];
  show(content, [protect(element, () => draft.value !== ""), h("button.primary", {}, "Create")], async () => {
    const path = childOf(parent.path, field("name").value);
    const result = await send("POST", "node", { path }, draft.value);
    if (result instanceof Failure) return fail(result.message);
    element.close();
    toast("Created");
    navigate(nodeUrl(path));
  });
}

/** @param {Znode} node */
export function deleteNode(node) {
  const { element, show, fail } = dialog("Delete this node?");
  const content = h("p", {}, code(printable(node.path)), " and its data will be removed.");
  show(content, [button("Cancel", () => element.close()), h("button.danger", {}, "Delete")], async () => {
    const result = await send("DELETE", "node", precondition(node));
    if (result instanceof Failure) return fail(result.message);
    element.close();
    toast("Deleted");
    navigate(nodeUrl(parentOf(node.path)));
  });
}
