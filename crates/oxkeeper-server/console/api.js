// Requests to the server, and polling.

import { sentence } from "./format.js";

export const TOKEN = "oxkeeper.token";
const TIMEOUT_MS = { quick: 8000, slow: 60_000 };
/** Reads that cover a whole subtree, or wait for other servers. */
const SLOW_READS = /^(export|subtree|incident\/)/;

export class Failure extends Error {
  /** @param {number} status 0 if there was no response. @param {string} reason */
  constructor(status, reason) {
    super(sentence(reason));
    this.status = status;
  }
}

/** The query string, without empty values. @param {Params} params */
export function query(params) {
  const pairs = Object.entries(params).map(([name, value]) => [name, String(value ?? "")]);
  const text = new URLSearchParams(pairs.filter(([, value]) => value)).toString();
  return text && `?${text}`;
}

/**
 * Returns a failure instead of throwing it, so that the type checker makes each caller handle it.
 * @template [T=object]
 * @param {string} method @param {string} name @param {Params} params @param {BodyInit} [body]
 * @returns {Promise<T | Failure>}
 */
export async function send(method, name, params = {}, body) {
  const token = localStorage.getItem(TOKEN);
  try {
    const response = await fetch(`/ui/api/${name}${query(params)}`, {
      method,
      body,
      headers: token ? { authorization: `Bearer ${token}` } : {},
      signal: AbortSignal.timeout(method === "GET" && !SLOW_READS.test(name) ? TIMEOUT_MS.quick : TIMEOUT_MS.slow),
    });
    if (response.ok) return await response.json();
    if (response.status === 401 && name !== "login") dispatchEvent(new Event("unauthorised"));
    const isJson = response.headers.get("content-type") === "application/json";
    return new Failure(
      response.status,
      isJson ? (await response.json()).error : `the request failed: ${response.status} ${response.statusText}`,
    );
  } catch {
    return new Failure(0, "the server is not responding");
  }
}

/**
 * @template {keyof Responses} Name
 * @param {Name} name @param {Params} [params]
 * @returns {Promise<Responses[Name] | Failure>}
 */
export const get = (name, params) => send("GET", name, params);

/**
 * Repeats `refresh` while the tab is visible, one call at a time. Returns a function that skips the next wait.
 * @param {AbortSignal} signal @param {number} intervalMs @param {() => Promise<void>} refresh
 */
export function poll(signal, intervalMs, refresh) {
  let wake = () => {};
  queueMicrotask(async () => {
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      const woken = new Promise((resolve) => (wake = () => resolve(null)));
      if (isFirst || !document.hidden) await refresh();
      setTimeout(wake, intervalMs);
      await woken;
    }
  });
  document.addEventListener("visibilitychange", () => wake(), { signal });
  return () => wake();
}
