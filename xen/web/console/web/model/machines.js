// Words for the disks, arrays and updates of members' machines.

import { bytes } from "./format.js";

/** @typedef {import("./states.js").State} State */

/** @param {API.Machine} machine */
export const unusedDisks = ({ disks }) => disks.filter(({ uses }) => uses.length === 0);

/** @param {API.Machine | undefined} machine */
export const unusedNICs = (machine) => machine?.nics.filter(({ use }) => use === "") ?? [];

/**
 * Names a disk so that it can be found in the chassis.
 * @param {API.PhysicalDisk} disk
 */
export function describeDisk({ name, model, serial, bytes: size }) {
  return `${name}: ${[bytes(size), model, serial].filter(Boolean).join(", ")}`;
}

/**
 * @param {API.PhysicalDisk} disk
 * @returns {State}
 */
export function diskState({ health }) {
  if (health === "GOOD") return { word: "Good", tone: "ok" };
  if (health === "FAILING") return { word: "Failing", tone: "bad" };
  return { word: "Not reported", tone: "idle" };
}

/**
 * @param {API.RAIDArray} array
 * @returns {State}
 */
export function arrayState({ degraded, rebuiltPercent }) {
  if (rebuiltPercent !== undefined) return { word: "Rebuilding", tone: "busy" };
  return degraded ? { word: "Degraded", tone: "bad" } : { word: "Complete", tone: "ok" };
}

/**
 * A machine that has not fetched its lists of packages cannot know that it is up to date.
 * @param {API.Machine} machine
 * @returns {State}
 */
export function updateState({ updates, refreshed, refreshProblem }) {
  const security = updates.filter((update) => update.security).length;
  if (security > 0) return { word: `${updates.length} pending, ${security} for security`, tone: "warn" };
  if (updates.length > 0) return { word: `${updates.length} pending`, tone: "idle" };
  return refreshed && !refreshProblem ? { word: "Up to date", tone: "ok" } : { word: "Not known", tone: "unknown" };
}

/** @type {Partial<Record<API.Rollout_State, State>>} */
const rolloutStates = {
  RUNNING: { word: "Running", tone: "busy" },
  COMPLETE: { word: "Complete", tone: "ok", final: true },
  STOPPED: { word: "Stopped", tone: "bad" },
  CANCELLED: { word: "Cancelled", tone: "idle" },
};

/**
 * @param {API.Rollout} rollout
 * @returns {State}
 */
export const rolloutState = ({ state }) => rolloutStates[state] ?? { word: "Not known", tone: "unknown" };

/** @param {API.Rollout} rollout */
export const isUnfinished = ({ state }) => state === "RUNNING" || state === "STOPPED";

/**
 * Returns where a member is in a rollout that includes it.
 * @param {API.Rollout} rollout
 * @param {string} member
 * @returns {State}
 */
export function turnState({ state, finished, remaining, step }, member) {
  if (finished.includes(member)) return { word: "Done", tone: "ok", final: true };
  const hasTurn = remaining[0] === member && step !== "";
  if (hasTurn && state === "RUNNING") return { word: step[0].toUpperCase() + step.slice(1), tone: "busy" };
  if (hasTurn && state === "STOPPED") return { word: `Stopped while ${step}`, tone: "bad" };
  return { word: state === "RUNNING" ? "Waiting" : "Not done", tone: "idle" };
}
