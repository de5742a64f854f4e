// The frame around all pages, and the choice of page.

import { activityPage } from "./activity.js";
import { Failure, TOKEN, get, query } from "./api.js";
import { changesPage } from "./changes.js";
import { byId, field, h, patch, submitting } from "./dom.js";
import { ensemblePage } from "./ensemble.js";
import { eventsPage } from "./events.js";
import { health, monitor, startMonitor } from "./health.js";
import { limitsPage } from "./limits.js";
import { account, loadAccount, logIn, logOut } from "./login.js";
import { topPage } from "./rankings.js";
import { currentRoute, followLink, navigate, nodeUrl } from "./router.js";
import { searchPage } from "./search.js";
import { sessionsPage } from "./sessions.js";
import { treePage } from "./tree.js";
import { badge, button, failed, heading, icon, loading, notice } from "./widgets.js";

const THEME = "oxkeeper.theme";
/** A quicker page appears without a flash of the placeholder. */
const PLACEHOLDER_DELAY_MS = 250;
const PAGES = /** @type {const} */ ([
  { name: "", title: "Ensemble", symbol: "servers", show: ensemblePage },
  { name: "tree", title: "Tree", symbol: "tree", show: treePage },
  { name: "top", title: "Activity", symbol: null, show: topPage },
  { name: "activity", title: "Activity", symbol: "pulse", show: activityPage },
  { name: "sessions", title: "Sessions", symbol: "plug", show: sessionsPage },
  { name: "limits", title: "Limits", symbol: null, show: limitsPage },
  { name: "changes", title: "Changes", symbol: "history", show: changesPage },
  { name: "events", title: "Events", symbol: "clock", show: eventsPage },
  { name: "search", title: "Search", symbol: null, show: searchPage },
]);

let visit = new AbortController();
let monitoring = new AbortController();
let wasOffline = false;

function showPage() {
  visit.abort();
  visit = new AbortController();
  const { signal } = visit;
  const { page: name, rest } = currentRoute();
  const page = PAGES.find((page) => page.name === name);
  const main = byId("main");
  const placeholder = setTimeout(() => signal.aborted || patch(main, loading()), PLACEHOLDER_DELAY_MS);
  let movesFocus = document.activeElement !== document.body;
  /** @param {Child[]} content */
  function render(...content) {
    if (signal.aborted) return;
    clearTimeout(placeholder);
    patch(main, h("div.stack", { "data-key": name }, content));
    if (movesFocus && !main.contains(document.activeElement)) {
      /** @type {HTMLElement} */ (main.querySelector(".nodes [tabindex='0']") ?? main).focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    movesFocus = false;
  }
  document.title = [name === "tree" && `/${rest}`, page?.title, "Oxkeeper"].filter(Boolean).join(" · ");
  drawFrame();
  const params = new URLSearchParams(location.search);
  field("search").value = params.get("q") ?? "";
  if (page) page.show({ rest, params, signal, render });
  else render(heading("Unknown page", null), failed(new Failure(404, "the console has no page at this address")));
}

/** An exact path opens its node. */
async function search() {
  const q = field("search").value.trim();
  const isNode = q.startsWith("/") && !((await get("node", { path: q })) instanceof Failure);
  navigate(isNode ? nodeUrl(q) : `/ui/search${query({ q })}`);
}

function toggleTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const wanted = (dataset.theme || system) === "dark" ? "light" : "dark";
  dataset.theme = wanted === system ? "" : wanted;
  localStorage.setItem(THEME, dataset.theme);
}

function drawFrame() {
  const page = currentRoute()
    .page.replace(/^top$/, "activity")
    .replace(/^limits$/, "sessions");
  const { tone, title } = health();
  const ensemble = monitor.samples.at(-1);
  const links = PAGES.map(
    ({ name, title, symbol }) =>
      symbol &&
      h("li", {}, h("a", { href: `/ui/${name}`, "aria-current": name === page && "page" }, icon(symbol), title)),
  );
  patch(
    byId("sidebar"),
    h("a.brand", { href: "/ui/" }, h("img", { src: "/ui/assets/logo.svg", alt: "" }), "Oxkeeper"),
    h("ul", {}, links),
    h("p", {}, ensemble?.members.find(({ id }) => id === ensemble.me)?.version),
  );
  const label = "Search paths and data";
  const input = h("input", {
    id: "search",
    type: "search",
    placeholder: label,
    "aria-label": label,
    "aria-keyshortcuts": "/",
    autocomplete: "off",
  });
  patch(
    byId("topbar"),
    h(
      "form.search",
      { role: "search", onsubmit: submitting(search) },
      icon("search"),
      input,
      h("kbd", { "aria-hidden": true }, "/"),
    ),
    h(
      "div.actions",
      {},
      h("a", { href: "/ui/" }, badge(tone, icon(tone), title)),
      !account.writable && badge("plain", icon("lock"), "Read-only"),
      h("button", { onclick: toggleTheme, "aria-label": "Switch between light and dark" }, icon("theme")),
      account.user && h("span.user", {}, icon("user"), h("span.path", {}, account.user)),
      localStorage.getItem(TOKEN) ? button("Log out", logOut) : button("Log in", () => logIn(false).then(start)),
    ),
  );
  const advice = "Retrying every second. The ensemble may still be serving: open another server's console.";
  patch(
    byId("offline"),
    monitor.failure?.status === 0 && notice("bad", "Lost the connection to this server", h("p", {}, advice)),
  );
}

/** Also runs whenever the identity may have changed. Nothing is polled until it is known. */
async function start() {
  if (monitoring.signal.aborted) return;
  monitoring.abort();
  visit.abort();
  patch(byId("main"), loading());
  await loadAccount();
  monitoring = new AbortController();
  startMonitor(monitoring.signal);
  showPage();
}

function onSample() {
  drawFrame();
  // The server may have restarted with other settings.
  if (wasOffline && !monitor.failure) start();
  wasOffline = monitor.failure !== null;
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || document.activeElement?.closest("input, dialog")) return;
  event.preventDefault();
  field("search").focus();
  field("search").select();
}

document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "";
addEventListener("click", followLink);
addEventListener("keydown", onKey);
addEventListener("popstate", showPage);
addEventListener("sample", onSample);
addEventListener("unauthorised", start);
addEventListener("storage", ({ key }) => key === TOKEN && start());
start();
