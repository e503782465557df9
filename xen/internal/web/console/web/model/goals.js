// What an action is to bring about. The API answers when the pool has decided; the effect may take much longer, or never come.

import { count, list } from "./format.js";

/**
 * @typedef {object} Progress
 * @property {"running" | "done" | "failed"} phase
 * @property {string} text
 * @property {string} [warning]
 */
/** @typedef {(status: API.StatusResponse) => Progress} Goal */

/** @type {API.VM_State[]} */
const runningStates = ["REDUNDANT", "UPGRADING", "ONE_COPY", "UNPROTECTED"];

/** @param {API.VM} vm */
const runs = (vm) => runningStates.includes(vm.state);

/** @param {API.VM[]} vms */
const some = (vms) => (vms.length > 5 ? count(vms.length, "VM") : list(vms.map(({ name }) => name)));

/**
 * A goal about one VM.
 * @param {string} name
 * @param {(vm: API.VM) => string | false} reached the sentence for the end, once it is true
 * @param {string} waiting
 * @returns {Goal}
 */
const about =
  (name, reached, waiting) =>
  ({ vms, majority }) => {
    const vm = vms.find((candidate) => candidate.name === name);
    const text = vm && majority && reached(vm);
    if (text) return { phase: "done", text };
    if (vm?.state === "OUT_OF_SERVICE") return { phase: "failed", text: `${name}: ${vm.note}` };
    return { phase: "running", text: waiting };
  };

/** @param {string} name */
export const started = (name) => about(name, (vm) => runs(vm) && `${name} runs on ${vm.runsOn}.`, `${name} is starting.`);

/** @param {string} name */
export const stopped = (name) =>
  about(
    name,
    (vm) => vm.state === "OFF" && !vm.ending && `${name} ${vm.forcedOff ? "did not shut down in time, and was destroyed" : "is off"}.`,
    `${name} is shutting down.`,
  );

/**
 * @param {string} name
 * @param {string} host
 */
export const runsOn = (name, host) =>
  about(name, (vm) => runs(vm) && vm.runsOn === host && `${name} now runs on ${host}.`, `${name} does not run on ${host} yet.`);

/**
 * @param {string} name
 * @param {string} level
 */
export const protectedAt = (name, level) =>
  about(
    name,
    (vm) => vm.level === level && ["REDUNDANT", "UNPROTECTED", "OFF"].includes(vm.state) && `${name} has level ${level}.`,
    `${name} does not have the protection of level ${level} yet.`,
  );

/**
 * @param {string} name
 * @param {string} host
 */
export const copiedTo = (name, host) =>
  about(
    name,
    (vm) => vm.otherCopy === host && ["REDUNDANT", "UNPROTECTED"].includes(vm.state) && `The second copy of ${name} is on ${host}.`,
    `${name} has one copy until the one on ${host} is complete.`,
  );

/** @param {string} name */
export const recoverable = (name) =>
  about(
    name,
    ({ recovery, recoveryCopy }) =>
      ["ON_TARGET", "LATE", "PAUSED"].includes(recovery?.state ?? "") && `${name} has a recovery copy on ${recoveryCopy}.`,
    `The recovery copy of ${name} cannot be used until its first copy is complete.`,
  );

/** @param {string} name */
export const failedBack = (name) =>
  about(name, (vm) => runs(vm) && !vm.recovery?.failedOver && `${name} runs on ${vm.runsOn} again.`, `${name} is booting.`);

/**
 * @param {string} host
 * @returns {Goal}
 */
export const evacuated =
  (host) =>
  ({ vms, members, majority }) => {
    const here = vms.filter((vm) => vm.runsOn === host && (vm.ending || !["OFF", "OUT_OF_SERVICE"].includes(vm.state)));
    // These come back if they do not boot on their other host.
    const reachable = members.filter(({ state }) => state !== "SILENT").map(({ name }) => name);
    const movable = vms.filter((vm) => vm.otherCopy === host && vm.level !== "none" && reachable.includes(vm.runsOn));
    const starting = movable.filter((vm) => ["STARTING", "NOT_KNOWN"].includes(vm.state));
    const wait = (/** @type {string} */ why) => /** @type {Progress} */ ({ phase: "running", text: `${why} Do not switch ${host} off.` });
    const moves = here.filter(({ migration }) => migration?.active || migration?.failed).slice(0, 5);
    const details = moves.map(({ name, note }) => ` ${name} ${note}.`).join("");
    const names = here.length > 5 ? "" : `: ${some(here)}`;
    if (here.length > 0) return wait(`${count(here.length, "VM")} still on ${host}${names}.${details}`);
    if (starting.length > 0) return wait(`Not running on the other host yet: ${some(starting)}.`);
    const state = members.find(({ name }) => name === host)?.state;
    if (!majority || state === "WELL") return wait("The maintenance is not confirmed yet.");
    return { phase: "done", text: `No VM of the pool runs on ${host} any more.` };
  };

/**
 * @param {string} member
 * @returns {Goal}
 */
export const gone =
  (member) =>
  ({ vms, members, toDo }) => {
    if (!members.some(({ name }) => name === member)) return { phase: "done", text: `${member} has left the pool.` };
    const here = vms.filter((vm) => [vm.runsOn, vm.otherCopy].includes(member));
    const text = here.length > 0 ? `${member} still has a copy of ${some(here)}. Do not switch it off.` : `${member} is leaving.`;
    return { phase: "running", text, warning: toDo.filter((item) => item.startsWith(`${member} cannot leave`)).join(" ") };
  };

/** @returns {Goal} */
export function poweredDown() {
  let begun = false; // the first status may be older than the answer
  return ({ powerDown, summary }) => {
    const phase = powerDown?.phase;
    if (phase === "POWERING_OFF") return { phase: "done", text: summary };
    if (begun && phase !== "STOPPING_VMS") return { phase: "failed", text: "The power-down was cancelled, or a host has booted." };
    begun ||= phase === "STOPPING_VMS";
    return { phase: "running", text: begun ? summary : "The pool is powering down." };
  };
}

/** @type {Goal} */
export const poweredUp = ({ powerDown, summary }) =>
  powerDown ? { phase: "running", text: summary } : { phase: "done", text: "The VMs are starting." };

/**
 * @param {string} member
 * @param {string} version
 * @returns {Goal}
 */
export const upgraded =
  (member, version) =>
  ({ members }) =>
    members.some((m) => m.name === member && m.state !== "SILENT" && m.version === version)
      ? { phase: "done", text: `${member} runs version ${version}.` }
      : { phase: "running", text: `The daemon on ${member} is restarting.` };
