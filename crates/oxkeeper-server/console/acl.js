// A node's ACL, and the dialog that edits it: entries, then a review by the server, then a save with a version check.

import { Failure, get, send } from "./api.js";
import { diffView } from "./diff.js";
import { h } from "./dom.js";
import { protect } from "./editor.js";
import { printable } from "./format.js";
import { account } from "./login.js";
import { badge, button, card, code, dialog, notice, table, toast } from "./widgets.js";

const PERMISSIONS = ["read", "write", "create", "delete", "admin"];
const [READ, ADMIN] = [1, 16];

/** @param {number} perms */
const namesOf = (perms) => PERMISSIONS.filter((_, bit) => perms & (1 << bit));

/** @param {AclEntry[]} acl */
const aclText = (acl) => acl.map(({ scheme, id, perms }) => `${scheme}:${id}  ${namesOf(perms).join(", ")}`).join("\n");

/** @param {Znode} node @param {() => void} onSaved */
export function aclCard(node, onSaved) {
  const rows = table("ACL entries", node.acl, [
    { title: "Identity", cell: ({ scheme, id }) => h("code.path", {}, printable(`${scheme}:${id}`)) },
    { title: "Permissions", cell: ({ perms }) => namesOf(perms).map((name) => [badge("plain", name), " "]) },
  ]);
  return card("ACL", account.writable && node.may.admin && button("Edit ACL", () => editAcl(node, onSaved)), rows);
}

/** The controls of one entry, which they change in place. @param {AclEntry} entry @param {() => void} remove */
function entryRow(entry, remove) {
  const oninput = (/** @type {{target: HTMLInputElement}} */ { target }) => {
    const [scheme, ...id] = target.value.trim().split(":");
    Object.assign(entry, { scheme, id: id.join(":") });
  };
  const value = entry.scheme && `${entry.scheme}:${entry.id}`;
  const boxes = PERMISSIONS.map((name, bit) => {
    const checked = (entry.perms & (1 << bit)) !== 0;
    return h(
      "label.check",
      {},
      h("input", { type: "checkbox", checked, oninput: () => (entry.perms ^= 1 << bit) }),
      name,
    );
  });
  const identity = h("input", { "aria-label": "Identity", value, oninput, required: true, spellcheck: "false" });
  return h("li.entry", {}, identity, boxes, button("Remove", remove));
}

/** @param {number} lost The permissions that the user would lose. @param {string} path */
function lossWarning(lost, path) {
  if (!lost) return null;
  const rights = path === "/" ? " The incident pages, snapshots and restores need all five." : "";
  const loss = `You will lose these permissions on this node: ${namesOf(lost).join(", ")}.${rights}`;
  if (!(lost & (READ | ADMIN))) return notice("warn", loss);
  const way = lost & ADMIN ? "Only another administrator or the superuser" : "Only the shell's setAcl";
  return [
    notice("bad", "This ACL locks you out", h("p", {}, `${loss} ${way} can undo this.`)),
    h("label.check", {}, h("input", { type: "checkbox", required: true }), "Lock me out"),
  ];
}

/** @param {Znode} node @param {() => void} onSaved */
function editAcl(node, onSaved) {
  const { element, show, fail } = dialog(`Edit the ACL of ${printable(node.path)}`, "wide");
  const draft = structuredClone(node.acl);
  const cancel = protect(element, () => aclText(draft) !== aclText(node.acl));
  const list = h("ul.stack");
  /** The version that a save replaces. It differs from `node` after a conflict. */
  let base = node;

  /** @param {AclEntry} entry */
  function addRow(entry) {
    const row = entryRow(entry, () => {
      draft.splice(draft.indexOf(entry), 1);
      row.remove();
      add.focus();
    });
    list.append(row);
    return row;
  }
  const add = button("Add entry", () => {
    draft.push({ scheme: "", id: "", perms: READ });
    addRow(draft[draft.length - 1])
      .querySelector("input")
      ?.focus();
  });

  function edit() {
    const conflict = base !== node && [
      notice("warn", "Another client changed this ACL", h("p", {}, "Nothing was saved. Review your entries again.")),
      diffView("Their changes", aclText(node.acl), aclText(base.acl)),
    ];
    const examples = ["world:anyone", "digest:USER:HASH", "sasl:USER", "x509:CN=NAME", "ip:10.0.0.0/8"];
    const help = h(
      "p.muted",
      {},
      "An identity is ",
      examples.map((example) => [code(example), ", "]),
      ["or ", code("auth:"), " for your own. Children keep their ACLs."],
    );
    show([conflict, list, h("div", {}, add), help], [cancel, h("button.primary", {}, "Review changes")], review);
  }

  /** @param {AclEntry[]} acl @param {Params} [params] @returns {Promise<{acl: AclEntry[], lost: number} | void>} */
  async function submit(acl, params) {
    const { path, czxid, aversion: version } = base;
    /** @type {{acl: AclEntry[], lost: number} | Failure} */
    const result = await send("PUT", "acl", { path, czxid, version, ...params }, JSON.stringify(acl));
    if (!(result instanceof Failure)) return result;
    const current = result.status === 409 ? await get("node", { path }) : result;
    if (current instanceof Failure) return fail(current.message);
    if (current.czxid !== czxid) return fail("The node was deleted and created again. Nothing was saved.");
    base = current;
    edit();
  }

  async function review() {
    const reviewed = await submit(draft, { review: "true" });
    if (!reviewed) return;
    const [before, after] = [base.acl, reviewed.acl].map(aclText);
    if (before === after) return fail("The node already has this ACL.");
    const warning = lossWarning(reviewed.lost, node.path);
    const content = [diffView(`Changes to ACL version ${base.aversion}`, before, after), warning];
    const back = h("button", { type: "button", onclick: edit, autofocus: true }, "Back");
    show(content, [cancel, back, h("button.primary", {}, "Save")], async () => {
      if (!(await submit(reviewed.acl))) return;
      element.close();
      toast("Saved");
      onSaved();
    });
  }

  draft.forEach(addRow);
  edit();
}
