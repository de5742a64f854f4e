// URLs and navigation without page loads.

import { query } from "./api.js";

/** @param {string} path */
export const nodeUrl = (path) => `/ui/tree${path.split("/").map(encodeURIComponent).join("/")}`;

/** @param {string} path @param {boolean} recursive */
export const changesUrl = (path, recursive, since = "") =>
  `/ui/changes${query({ path, recursive: recursive ? "true" : "", since })}`;

/** @param {string} path */
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";

/** @param {string} path */
export const nameOf = (path) => path.slice(path.lastIndexOf("/") + 1);

/** @param {string} parent @param {string} name */
export const childOf = (parent, name) => `${parent === "/" ? "" : parent}/${name}`;

export function currentRoute() {
  const [page = "", ...rest] = location.pathname.replace(/\/$/, "").split("/").slice(2);
  try {
    return { page, rest: decodeURIComponent(rest.join("/")) };
  } catch {
    // A typed name with a bare percent sign.
    return { page, rest: rest.join("/") };
  }
}

/** Without a URL, shows the current page afresh. */
export function navigate(url = location.href) {
  if (new URL(url, location.href).href !== location.href) history.pushState(null, "", url);
  dispatchEvent(new Event("popstate"));
}

/** @param {MouseEvent} event */
export function followLink(event) {
  const link = event.target instanceof Element && event.target.closest("a");
  if (!link || link.origin !== location.origin) return;
  if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  if (link.hash) document.getElementById(link.hash.slice(1))?.focus();
  else navigate(link.href);
}
