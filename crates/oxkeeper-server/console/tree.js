// The Tree page: a page of children next to the selected node, both kept up to date.

import { aclCard } from "./acl.js";
import { Failure, get, poll, query } from "./api.js";
import { field, h, submitting } from "./dom.js";
import { createChild, deleteNode, editNode } from "./editor.js";
import { count, plural, printable, size } from "./format.js";
import { account } from "./login.js";
import { dataCard, ownersCard, quotaCard, statCard } from "./node.js";
import { changesUrl, childOf, nameOf, navigate, nodeUrl, parentOf } from "./router.js";
import { deleteSubtree, exportSubtree } from "./subtree.js";
import { badge, button, card, failed, heading, icon, muted, nodeIcon, pager } from "./widgets.js";

const EVENTS_MAX = 20;
const OWNERS_INTERVAL_MS = 3000;
/** A listing costs the server a pass over all children, so a long one is refreshed less often. */
const CHILDREN_PER_MS = 20;

/** @typedef {Listing & {path: string, from: string, order: string}} Page */

/** Where the pages up to the shown one start. It outlives a view, so that choosing a sibling keeps the page. */
let paging = { path: "", order: "name", starts: [""] };

/** @param {View} view */
export function treePage({ rest, render, signal }) {
  const path = `/${rest}`;
  /** @type {Znode | Failure | undefined} */
  let node;
  /** @type {Page | undefined} */
  let page;
  /** @type {{time: string, text: string}[]} */
  let events = [];
  let format = "";
  /** @type {Responses["incident/owner"] | Failure | undefined} */
  let owners;
  let listingDue = 0;

  const wake = poll(signal, 1000, async () => {
    const known = node instanceof Failure ? undefined : node;
    const result = await get("node", { path, known: known?.mzxid });
    if (signal.aborted) return;
    const fresh = result instanceof Failure ? result : { data: known?.data, ...result };
    // A leaf is shown among its siblings. The choice sticks, so that a draining queue does not flip the list.
    const isParent = page?.path === path || (!(fresh instanceof Failure) && fresh.children > 0);
    let freshPage = page;
    if (performance.now() >= listingDue || (isParent && page?.path !== path)) {
      const asked = paging;
      freshPage = await loadPage(isParent ? path : parentOf(path), !isParent && !node ? nameOf(path) : "");
      if (asked === paging) listingDue = performance.now() + (freshPage?.total ?? 0) / CHILDREN_PER_MS;
    }
    if (JSON.stringify([fresh, freshPage]) === JSON.stringify([node, page])) return;
    const found = [...nodeChanges(node, fresh), ...(isParent ? childChanges(page, freshPage) : [])];
    const time = new Date().toLocaleTimeString();
    events = [...found.map((text) => ({ time, text })), ...events].slice(0, EVENTS_MAX);
    const isFirst = !node;
    [node, page] = [fresh, freshPage];
    if (!owners) refreshOwners();
    draw();
    const selected = isFirst && document.querySelector(".nodes [aria-current]");
    if (selected && selected !== document.activeElement) selected.scrollIntoView({ block: "nearest" });
  });

  const refresh = () => {
    listingDue = 0;
    wake();
  };

  const refreshOwners = poll(signal, OWNERS_INTERVAL_MS, async () => {
    if (owners instanceof Failure && owners.status === 403) return;
    const hasOwner = !(node instanceof Failure) && node?.kind === "ephemeral";
    const hasOwnedChild = page?.path === path && page.rows.some(({ stat }) => stat?.kind === "ephemeral");
    if (!hasOwner && !hasOwnedChild && !owners) return;
    owners = hasOwner || hasOwnedChild ? await get("incident/owner", { path }) : undefined;
    draw();
  });

  const choose = (/** @type {string} */ name) => {
    format = name;
    draw();
  };

  function draw() {
    if (!node) return;
    const title = printable(nameOf(path) || "Root");
    const [head, details] =
      node instanceof Failure
        ? [
            heading(title, node.status !== 403 && "This page updates when the node becomes available."),
            failed(
              node,
              node.status === 404 && h("a.button", { href: changesUrl(path, true) }, "Find out who deleted it"),
            ),
          ]
        : [
            heading(title, subtitle(node), actions(node, refresh)),
            [
              owners && ownersCard(owners),
              dataCard(node, format, choose),
              statCard(node),
              aclCard(node, refresh),
              quotaCard(node),
              eventsCard(events),
            ],
          ];
    render(
      breadcrumbs(path),
      head,
      h("div.browser", {}, page && listCard(page, path, refresh), h("div.stack", {}, details)),
    );
  }
}

/** @param {string} path @param {string} wanted A child that the page should contain. @returns {Promise<Page | undefined>} */
async function loadPage(path, wanted) {
  if (paging.path !== path) paging = { path, order: "name", starts: [""] };
  const { order, starts } = paging;
  const from = starts[starts.length - 1];
  const listing = await get("children", { path, order, from });
  if (listing instanceof Failure) return undefined;
  if (wanted && listing.total > listing.rows.length && !listing.rows.some(({ name }) => name === wanted)) {
    starts.splice(1, Infinity, wanted);
    return loadPage(path, "");
  }
  return { ...listing, path, from, order };
}

/** @param {Znode | Failure | undefined} old @param {Znode | Failure} now */
function nodeChanges(old, now) {
  if (!old || now instanceof Failure) return [];
  if (old instanceof Failure) return old.status === 404 ? ["Created"] : [];
  if (old.czxid !== now.czxid) return ["Deleted and created again"];
  return [
    old.version !== now.version && `Data changed to version ${now.version}`,
    old.aversion !== now.aversion && "ACL changed",
    old.cversion !== now.cversion && `Children changed, now ${count(now.children)}`,
  ].filter((text) => text !== false);
}

/** @param {Page} [old] @param {Page} [now] */
function childChanges(old, now) {
  if (!old || !now || old.path !== now.path) return [];
  const [before, after] = [old, now].map(({ rows }) => new Map(rows.map(({ name, stat }) => [name, stat?.mzxid])));
  // With several pages, a name also comes and goes by moving between them.
  const isWhole = before.size === old.total && after.size === now.total;
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((name) => {
    if (before.has(name) && after.has(name))
      return before.get(name) === after.get(name) ? [] : [`Child ${name} changed`];
    return isWhole ? [`Child ${name} ${after.has(name) ? "created" : "deleted"}`] : [];
  });
}

/** @param {{time: string, text: string}[]} events */
function eventsCard(events) {
  const list = h(
    "ul.lines",
    {},
    events.map(({ time, text }) => h("li", {}, muted(time), printable(text))),
  );
  return card(
    "Live changes",
    muted("Checked every second"),
    events.length ? list : h("p.note", {}, "No changes since you opened this node."),
  );
}

/** @param {string} path */
function breadcrumbs(path) {
  const names = path === "/" ? [""] : path.split("/");
  const links = names.map((name, index) => {
    const href = nodeUrl(names.slice(0, index + 1).join("/"));
    return h(
      "li",
      {},
      h("a", { href, "aria-current": index === names.length - 1 && "page" }, index ? printable(name) : "Tree"),
    );
  });
  return h("nav.breadcrumbs", { "aria-label": "Path" }, h("ol", {}, links));
}

/** @param {Znode} node */
const subtitle = ({ kind, bytes, children, version }) => [
  badge(kind === "persistent" ? "plain" : "info", kind),
  ` ${size(bytes)} · ${plural(children, "child", "children")} · version ${version}`,
];

/** @param {Znode} node @param {() => void} refresh */
function actions(node, refresh) {
  const reads = [
    h("a.button", { href: changesUrl(node.path, node.children > 0) }, "Changes"),
    button("Export", () => exportSubtree(node)),
  ];
  if (!account.writable) return [muted("To edit, set admin.console.writable=true"), reads];
  return [
    reads,
    node.may.delete &&
      (node.children
        ? button("Delete subtree", () => deleteSubtree(node), "danger")
        : button("Delete", () => deleteNode(node), "danger")),
    node.may.create && node.kind !== "ephemeral" && button("New child", () => createChild(node)),
    node.may.write
      ? button("Edit data", () => editNode(node, refresh), "primary")
      : badge("plain", icon("lock"), "No write permission"),
  ];
}

/** @param {KeyboardEvent & {currentTarget: Element}} event */
function moveFocus(event) {
  const links = [...event.currentTarget.querySelectorAll("a")];
  const at = links.findIndex((link) => link === event.target);
  const to = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: links.length - 1 }[event.key];
  if (to === undefined) return;
  event.preventDefault();
  links[to]?.focus();
}

/** @param {Page} page @param {string} selected @param {() => void} refresh */
function listCard({ path, from, rows, total, order, next }, selected, refresh) {
  // The list is one tab stop; the arrow keys move within it.
  const tabStop = Math.max(
    0,
    rows.findIndex(({ name }) => childOf(path, name) === selected),
  );
  const items = rows.map(({ name, stat }, index) => {
    const child = childOf(path, name);
    const detail = !stat ? "no access" : stat.children ? plural(stat.children, "child", "children") : size(stat.bytes);
    const attributes = {
      href: nodeUrl(child),
      "aria-current": child === selected && "page",
      tabindex: index === tabStop ? 0 : -1,
    };
    return h(
      "li",
      { "data-key": `/${name}` },
      h("a", attributes, nodeIcon(stat), h("span.path", {}, printable(name)), muted(detail)),
    );
  });
  const parent = parentOf(selected);
  const up =
    selected !== "/" &&
    h(
      "li",
      {},
      h(
        "a",
        { href: nodeUrl(parent) },
        icon("up"),
        h("span.path.muted", {}, `Up to ${printable(nameOf(parent) || "the root")}`),
      ),
    );
  const search = submitting(() => navigate(`/ui/search${query({ q: field("filter").value, path })}`));
  const label = `Search in ${printable(path)}`;
  const earlier = paging.starts.slice(0, -1);
  const turnTo =
    (/** @type {string[]} */ starts, by = order) =>
    () => {
      paging = { path, order: by, starts };
      refresh();
    };
  const orders = Object.entries({ name: "By name", newest: "Newest first" }).map(([by, title]) =>
    h("button", { "aria-pressed": String(by === order), onclick: turnTo([""], by) }, title),
  );
  return card(
    `Children of ${printable(nameOf(path) || "the root")}`,
    badge("plain", count(total)),
    h(
      "form.search",
      { onsubmit: search },
      icon("search"),
      h("input", { id: "filter", type: "search", required: true, placeholder: label, "aria-label": label }),
    ),
    total > 1 && h("div.segments", { role: "group", "aria-label": "Order" }, orders),
    h("ul.nodes", { onkeydown: moveFocus, "data-key": order + childOf(path, from) }, up, items),
    pager(
      `${count(rows.length)} of ${count(total)}`,
      earlier.length > 0 && turnTo(earlier),
      next !== null && turnTo([...earlier, from, next]),
    ),
  );
}
