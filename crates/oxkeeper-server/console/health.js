// Samples the ensemble on every page, so that the plots have a history, and judges its health.

import { Failure, get, poll } from "./api.js";
import { count, duration, plural } from "./format.js";

export const HISTORY_MS = 300_000;
export const CERTIFICATE_WARNING_MS = 14 * 86_400_000;
/** Above the error of the estimate under full load. */
const LAG_WARNING = 10_000;

/** @type {{samples: Ensemble[], failure: Failure | null}} */
export const monitor = { samples: [], failure: null };

/** Fires "sample" on the window after each attempt. @param {AbortSignal} signal */
export function startMonitor(signal) {
  poll(signal, 1000, async () => {
    const result = await get("ensemble");
    if (signal.aborted) return;
    monitor.failure = result instanceof Failure ? result : null;
    if (!(result instanceof Failure)) {
      monitor.samples = [
        ...monitor.samples.filter(({ time }) => time >= result.time - HISTORY_MS && time < result.time),
        result,
      ];
    }
    dispatchEvent(new Event("sample"));
  });
}

/** A deposed leader may not know it yet, so the highest zxid wins. @param {Ensemble} ensemble */
export function leaderOf({ members }) {
  const leaders = members.filter(({ role }) => role === "leader" || role === "standalone");
  return leaders.sort((a, b) => Number(BigInt(b.zxid ?? 0) - BigInt(a.zxid ?? 0))).at(0);
}

/** @param {Member} member */
function memberProblem({ id, role, error, lag }) {
  const state = {
    unreachable: "is unreachable",
    looking: "has no leader",
    syncing: "is synchronising",
    "read-only": "is read-only",
  }[role];
  if (state) return `Server ${id} ${state}.`;
  if (error) return `Server ${id} does not respond on its client port.`;
  return (lag ?? 0) > LAG_WARNING && `Server ${id} lags by ${count(lag)} transactions.`;
}

/** @param {Ensemble} ensemble */
function problems({ members, disks, certificates, time, degraded, damagedFiles, digestMismatches }) {
  const expiry = (/** @type {number} */ left) => (left > 0 ? `expires in ${duration(left)}` : "has expired");
  return [
    ...members.map(memberProblem),
    degraded && "This server has lost data and does not vote.",
    damagedFiles > 0 && `This server has ${plural(damagedFiles, "corrupt or missing file")}.`,
    digestMismatches > 0 && "This server's tree differs from the leader's.",
    ...disks.map(({ path, used, free }) => free < (used + free) / 10 && `The volume of ${path} is over 90% full.`),
    ...certificates.map(
      ({ port, expires }) =>
        expires - time < CERTIFICATE_WARNING_MS && `The ${port.toLowerCase()} certificate ${expiry(expires - time)}.`,
    ),
  ].filter(Boolean);
}

/** @returns {{tone: Tone, title: string, text: string}} */
export function health() {
  const ensemble = monitor.samples.at(-1);
  if (monitor.failure) return { tone: "plain", title: "Status unknown", text: monitor.failure.message };
  if (!ensemble) return { tone: "plain", title: "Connecting", text: "" };
  const leader = leaderOf(ensemble);
  const found = problems(ensemble).join(" ");
  if (!leader)
    return { tone: "bad", title: "No leader", text: `This server sees no leader and accepts no writes. ${found}` };
  const voters = ensemble.members.filter(({ voter }) => voter);
  const serving = voters.filter(({ role }) => role === "leader" || role === "follower").length;
  const summary =
    leader.role === "standalone"
      ? "This server runs standalone, without replication."
      : `Server ${leader.id} leads, and ${serving} of ${plural(voters.length, "voter")} are in the quorum.`;
  if (found) return { tone: "warn", title: "Needs attention", text: `${found} ${summary}` };
  if (ensemble.members.some(({ role }) => role === "unknown")) {
    return {
      tone: "info",
      title: "Serving",
      text: `Server ${leader.id} leads. To see all members, append ;CLIENT_PORT to their server.N lines.`,
    };
  }
  return { tone: "good", title: "Healthy", text: summary };
}
