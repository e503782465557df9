// The card with the backup schedule of every VM, and how it is doing.

import { actionButton } from "../actions/dialog.js";
import { setSchedule } from "../actions/policies.js";
import { h } from "../core/dom.js";
import { byName, duration, moment, retention } from "../model/format.js";
import { urgency } from "../model/states.js";
import { badge, card, none, progress, table, vmLink } from "./parts.js";

/**
 * @param {API.Backups | undefined} backups
 * @returns {import("../model/states.js").State}
 */
function jobState(backups) {
  if (backups?.damage?.length) return { word: "Damaged", tone: "warn" };
  if (!backups?.to) return { word: "No schedule", tone: "idle" };
  if (backups.failure) return { word: "Failing", tone: "warn" };
  if (backups.overdue) return { word: "Overdue", tone: "warn" };
  return backups.last ? { word: "On schedule", tone: "ok" } : { word: "No backup yet", tone: "busy" };
}

/**
 * Jobs that need attention come first.
 * @param {API.VM[]} vms
 * @param {API.StatusResponse} status
 */
export function jobsCard(vms, status) {
  const rank = (/** @type {API.VM} */ vm) => urgency.indexOf(jobState(vm.backups).tone);
  const rows = vms.toSorted((a, b) => rank(a) - rank(b) || byName(a.name, b.name)).flatMap((vm) => rowsOf(vm, status));
  return card("Jobs", null, table("Backup jobs", ["VM", "State", "Schedule", "Last", "Next", ""], rows));
}

/**
 * A VM has a row for each destination.
 * @param {API.VM} vm
 * @param {API.StatusResponse} status
 */
function rowsOf({ name, backups }, status) {
  const each = backups?.destinations?.map((single) => ({
    ...single,
    damage: backups.damage.filter((text) => text.startsWith(`${single.to}: `)),
  }));
  return (each?.length ? each : [backups]).map((single, i) => row(name, single, i, status));
}

/**
 * @param {string} name of the VM
 * @param {API.Backups | undefined} backups
 * @param {number} index among the VM's rows
 * @param {API.StatusResponse} status
 */
function row(name, backups, index, status) {
  const { to, everySeconds = 0, last, next, percent, failure, damage = [] } = backups ?? {};
  const nextTime = next ? moment(next) : "Due now";
  const upcoming = percent === undefined ? nextTime : progress(`Backup of ${name}`, percent);
  return {
    key: `${name}/${index}`,
    attributes: { "data-job": name },
    cells: [
      vmLink(name),
      h(
        "div",
        null,
        badge(jobState(backups)),
        failure && h("p.sub", null, `Cannot store in ${failure}.`),
        damage.map((text) => h("p.sub", null, `In ${text}.`)),
      ),
      backups?.to ? `Every ${duration(1000 * everySeconds)} to ${to}, keeping ${retention(backups)}` : none(),
      last ? moment(last.time) : none(),
      to ? upcoming : none(),
      actionButton(setSchedule(status, name), to ? "Edit" : "Schedule", { class: "quiet" }),
    ],
  };
}
