// Keeps the snapshot of the pool up to date with a long poll, and knows whether it is current.

import { call, CallError, messageOf } from "./api.js";
import { redraw } from "./redraw.js";

/** @typedef {API.Snapshot & {status: API.StatusResponse}} Pool */

/** A member answers a poll within 2 seconds. */
const staleAfterMs = 5000;
const retryMs = 500;

export const live = {
  /** @type {Pool | undefined} */
  pool: undefined,
  /** Changes with each event. Pages then load their events again, because a later one may hide earlier ones as its symptoms. */
  cursor: "",
  /** The member's time at its last answer. */
  asOf: "",
  simulated: false,
  /** Why the last poll failed; empty if it did not. */
  problem: "",
};

/** Two clocks, because the monotonic one may stop while the computer sleeps, and the other one may be set back. */
const now = () => ({ wall: Date.now(), monotonic: performance.now() });

/** @param {ReturnType<typeof now>} time */
const expired = (time) => Math.max(Date.now() - time.wall, performance.now() - time.monotonic) > staleAfterMs;

let answered = now();
let expiry = 0;
let run = 0;

/** Reports whether the snapshot may be out of date. A hidden tab gets its timers late, so there one failed poll is enough. */
export function isStale() {
  return expired(answered) || (document.hidden && live.problem !== "");
}

/** Reports whether the snapshot is current and comes from a member with quorum. Nothing else may look healthy. */
export function isTrusted() {
  return !isStale() && live.pool?.status.majority === true;
}

/** Returns the member's time, in milliseconds, to which the snapshot and the events refer. */
export function poolTime() {
  return Date.parse(live.asOf);
}

/** Polls until stopPolling is called. */
export async function startPolling() {
  const own = ++run;
  let revision = "";
  while (own === run) {
    const asked = now();
    try {
      const answer = await call("Watch/Poll", { revision, after: live.cursor }, staleAfterMs);
      if (own !== run) return;
      if (expired(asked)) continue; // it may have waited in a buffer while the computer slept
      revision = answer.revision;
      accept(answer);
    } catch (error) {
      live.problem = messageOf(error);
      redraw();
      const overloaded = error instanceof CallError && error.code === "resource_exhausted";
      await new Promise((resolve) => setTimeout(resolve, overloaded ? 4 * retryMs : retryMs));
    }
  }
}

/** Ends polling, and forgets all data. */
export function stopPolling() {
  run++;
  Object.assign(live, { pool: undefined, cursor: "", asOf: "", problem: "" });
}

/** @param {API.PollResponse} answer */
function accept({ snapshot, cursor, simulated, asOf = "" }) {
  if (snapshot?.status) live.pool = { ...snapshot, status: snapshot.status };
  // A member whose daemon hangs may still answer, with the same time again and again.
  if (asOf !== live.asOf) {
    answered = now();
    clearTimeout(expiry);
    expiry = setTimeout(redraw, staleAfterMs + 20);
  }
  Object.assign(live, { cursor, asOf, simulated, problem: "" });
  redraw();
}
