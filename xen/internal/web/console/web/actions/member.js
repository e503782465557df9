// The actions on a host or the witness.

import { evacuated, gone, upgraded } from "../model/goals.js";
import { dryRun, dryRunTwice } from "./operation.js";

/** @typedef {(member: string) => import("./dialog.js").Action} MemberAction */

/** @type {MemberAction} */
export const maintain = (member) => ({
  id: "maintain",
  title: `Put ${member} into maintenance`,
  intro: "Its VMs move to their other hosts. Keep the machine running until this dialog says Done.",
  verb: "Start maintenance",
  disruptive: true,
  goal: () => evacuated(member),
  check: () => dryRunTwice({ maintain: { member } }),
});

/** @type {MemberAction} */
export const resume = (member) => ({
  id: "resume",
  title: `End the maintenance of ${member}`,
  verb: "Resume",
  check: () => dryRun({ resume: { member } }),
});

/** @type {MemberAction} */
export const leave = (member) => ({
  id: "leave",
  title: `Remove ${member} from the pool`,
  intro: "Any copies on it move to other hosts first. To return, it needs a new invitation.",
  verb: "Leave the pool",
  disruptive: true,
  confirm: member,
  goal: () => gone(member),
  check: () => dryRunTwice({ leave: { member } }),
});

/** @type {MemberAction} */
export const stay = (member) => ({
  id: "stay",
  title: `Keep ${member} in the pool`,
  intro: "Copies that have already moved stay where they are.",
  verb: "Stay in the pool",
  check: () => dryRun({ resume: { member } }),
});

/**
 * @param {string} member
 * @param {string} version that is installed
 * @returns {import("./dialog.js").Action}
 */
export const restartDaemon = (member, version) => ({
  id: "restart-daemon",
  title: `Restart the daemon on ${member}`,
  intro: "It then runs the installed version.",
  verb: "Restart daemon",
  role: "admin",
  goal: () => upgraded(member, version),
  check: () => dryRun({ restartDaemon: { member } }),
});

/** @returns {import("./dialog.js").Action} */
export const clear = () => ({
  id: "clear",
  title: "Return components to service",
  intro: "This applies to everything in the pool that failed too often. Repair it first.",
  verb: "Return to service",
  check: () => dryRun({ clear: {} }),
});
