// The Ensemble page: health, members, plots, disks and certificates.

import { chart } from "./chart.js";
import { h } from "./dom.js";
import { UNKNOWN, count, date, duration, plural, rate, size } from "./format.js";
import { CERTIFICATE_WARNING_MS, HISTORY_MS, health, leaderOf, monitor } from "./health.js";
import { badge, card, code, facts, failed, gauge, heading, icon, muted, notice, table } from "./widgets.js";

/** Samples further apart than this are not joined: the tab was hidden or the server was down. */
const GAP_MS = 10_000;
/** @type {Record<string, Tone | undefined>} */
const ROLE_TONES = {
  leader: "info",
  standalone: "good",
  follower: "good",
  observer: "good",
  unreachable: "bad",
  unknown: "plain",
};

/** @param {View} view */
export function ensemblePage({ render, signal }) {
  /** @type {number | null} */
  let pointer = null;
  const point = (/** @type {number | null} */ position) => {
    pointer = position;
    draw();
  };
  function draw() {
    const ensemble = monitor.samples.at(-1);
    // Old roles would mislead: the server that went away may have been the leader.
    if (monitor.failure) return render(heading("Ensemble", "Status unknown"), failed(monitor.failure));
    if (!ensemble) return;
    const { tone, title, text } = health();
    render(
      heading(
        "Ensemble",
        `Seen from ${serverName(ensemble).toLowerCase()}, up for ${duration(Math.ceil(ensemble.uptime / 1000) * 1000)}`,
      ),
      h("div", { role: "status" }, notice(tone, title, h("p", {}, text))),
      totals(ensemble),
      members(ensemble),
      h("div.columns", {}, plots(ensemble, pointer, point), disks(ensemble), certificates(ensemble)),
    );
  }
  addEventListener("sample", draw, { signal });
  draw();
}

/** @param {Ensemble} ensemble */
const serverName = ({ members, me }, id = me) => (members.length > 1 ? `Server ${id}` : "This server");

/** @param {Ensemble} ensemble */
function totals(ensemble) {
  const own = ensemble.members.find(({ id }) => id === ensemble.me);
  const entries = facts([
    ["Znodes", count(own?.nodes)],
    ["Data", size(ensemble.dataBytes)],
    ["Sessions", count(ensemble.sessions)],
    ["Ephemerals", count(ensemble.ephemerals)],
    ["Local watches", count(ensemble.watches)],
  ]);
  return h("div.totals", {}, entries);
}

/** @param {Member} member */
function roleBadge({ role, error }) {
  const tone = ROLE_TONES[role] ?? "warn";
  return h(
    "span",
    { title: error },
    badge(tone, icon(role === "leader" ? "star" : tone), role.charAt(0).toUpperCase() + role.slice(1)),
  );
}

/** @param {Ensemble} ensemble */
function members(ensemble) {
  const { members, me } = ensemble;
  const running = (/** @type {string} */ product) =>
    members.filter(({ version }) => version?.startsWith(product)).length;
  const aside = running("ZooKeeper")
    ? badge("info", `${running("Oxkeeper")} of ${members.length} run Oxkeeper`)
    : muted(plural(members.length, "server"));
  const rows = table("Members", members, [
    {
      title: "Server",
      cell: ({ id, console }) => [
        h(
          "strong",
          {},
          id !== me && /^https?:\/\//i.test(console ?? "")
            ? h("a", { href: console ?? "", title: "Open its console" }, serverName(ensemble, id))
            : serverName(ensemble, id),
        ),
        id === me && members.length > 1 && [" ", badge("plain", "this server")],
      ],
    },
    { title: "Role", cell: roleBadge },
    { title: "Address", cell: ({ address }) => code(address) },
    { title: "Version", cell: ({ version }) => version ?? UNKNOWN },
    { title: "Last zxid", cell: ({ zxid }) => code(zxid ?? UNKNOWN) },
    { title: "Lag (txns)", number: true, cell: ({ lag }) => count(lag) },
    { title: "Clients", number: true, cell: ({ connections }) => count(connections) },
    { title: "On disk", number: true, cell: ({ diskBytes }) => size(diskBytes) },
  ]);
  return card("Members", aside, rows);
}

/** Null if the counter was reset. @param {(member: Member) => number | null | undefined} read @param {Member} [old] @param {Member} [now] */
function perSecond(read, old, now) {
  if (!old?.at || !now?.at) return null;
  const value = (1000 * ((read(now) ?? NaN) - (read(old) ?? NaN))) / (now.at - old.at);
  return Number.isFinite(value) && value >= 0 ? value : null;
}

/** A zxid is an epoch and a counter of 32 bits each. @param {Ensemble} old @param {Ensemble} now */
export function commitRate(old, now) {
  const [before, after] = [old, now].map((ensemble) =>
    [leaderOf(ensemble), ...ensemble.members].find((member) => member?.zxid),
  );
  if (before?.zxid?.slice(2, -8) !== after?.zxid?.slice(2, -8)) return null;
  return perSecond(({ zxid }) => Number(BigInt(zxid ?? 0) & 0xffffffffn), before, after);
}

/**
 * In milliseconds, interpolated within a bucket as Prometheus does.
 * @param {number} share @param {number[]} bounds @param {number[]} old @param {number[]} now
 */
export function quantile(share, bounds, old, now) {
  const counts = now.map((value, index) => value - old[index]);
  let rank = share * counts.reduce((sum, value) => sum + value);
  if (rank <= 0) return null;
  for (const [index, upper] of bounds.entries()) {
    const lower = bounds[index - 1] ?? 0;
    if (rank <= counts[index]) return (lower + ((upper - lower) * rank) / counts[index]) / 1000;
    rank -= counts[index];
  }
  return bounds[bounds.length - 1] / 1000;
}

/** @param {Ensemble} ensemble @param {number | null} pointer @param {(position: number | null) => void} point */
function plots(ensemble, pointer, point) {
  const { samples } = monitor;
  const times = samples.slice(1).map(({ time }) => time);
  const span =
    [30_000, 60_000, 120_000].find((span) => span >= ensemble.time - (times[0] ?? ensemble.time)) ?? HISTORY_MS;
  const timeline = { times, span, pointer, point };
  /** @param {string} name @param {(old: Ensemble, now: Ensemble) => number | null} between */
  const series = (name, between) => ({
    name,
    values: samples.slice(1).map((now, index) => {
      const old = samples[index];
      return now.time - old.time < GAP_MS && now.uptime > old.uptime ? between(old, now) : null;
    }),
  });
  const requests = ensemble.members.map(({ id }) => {
    const member = (/** @type {Ensemble} */ { members }) => members.find((other) => other.id === id);
    return series(serverName(ensemble, id), (old, now) =>
      perSecond(({ received }) => received, member(old), member(now)),
    );
  });
  const latency = (/** @type {"requests" | "fsync"} */ kind) =>
    [50, 99].map((percent) =>
      series(`p${percent}`, (old, now) =>
        quantile(percent / 100, now.latency.bounds, old.latency[kind], now.latency[kind]),
      ),
    );
  return [
    chart("Requests per second", "By server", timeline, rate, requests),
    chart("Request latency", serverName(ensemble), timeline, duration, latency("requests")),
    chart("Transactions per second", "Ensemble", timeline, rate, [series("Committed", commitRate)]),
    chart("Log sync latency", serverName(ensemble), timeline, duration, latency("fsync")),
  ];
}

/** @param {Ensemble} ensemble */
function disks(ensemble) {
  const gauges = ensemble.disks.map(({ path, used, free }) =>
    gauge(code(path), `${size(free)} free of ${size(used + free)}`, used / (used + free)),
  );
  return card("Disk space", muted(serverName(ensemble)), gauges);
}

/** @param {Ensemble} ensemble */
function certificates(ensemble) {
  const validity = (/** @type {number} */ left) =>
    left > 0
      ? badge(left < CERTIFICATE_WARNING_MS ? "warn" : "good", `${duration(left)} left`)
      : badge("bad", "Expired");
  const rows = table("Certificates", ensemble.certificates, [
    { title: "Port", cell: ({ port }) => port },
    { title: "Expires", cell: ({ expires }) => date(expires) },
    { title: "Validity", cell: ({ expires }) => validity(expires - ensemble.time) },
  ]);
  return card(
    "Certificates",
    muted(serverName(ensemble)),
    ensemble.certificates.length ? rows : h("p.note", {}, "TLS is not configured."),
  );
}
