// The snapshots on a VM's page.

import { actionButton } from "../actions/dialog.js";
import { setSnapshotSchedule } from "../actions/policies.js";
import { cloneVM, deleteSnapshot, revertSnapshot, takeSnapshot } from "../actions/snapshots.js";
import { h } from "../core/dom.js";
import { duration, list, moment, retention } from "../model/format.js";
import { filesButton } from "./files.js";
import { badge, card, table } from "./parts.js";

const quiet = { class: "quiet" };

/**
 * @param {API.VM} vm
 * @param {API.StatusResponse} status
 */
export function snapshotsCard({ name, snapshots, snapshotSchedule }, status) {
  const rows = snapshots.toReversed().map((snapshot) => row(name, snapshot));
  return card(
    "Snapshots",
    [
      actionButton(cloneVM(name), "Clone VM", quiet),
      actionButton(setSnapshotSchedule(status, name), "Schedule", quiet),
      actionButton(takeSnapshot(name), "Take", { ...quiet, icon: "plus" }),
    ],
    snapshotSchedule && scheduleLine(snapshotSchedule),
    rows.length > 0 ? table("Snapshots", ["Name", "Taken", "Stored on", ""], rows) : h("p.muted", null, "None. Take one before you change the guest."),
  );
}

/** @param {API.Backups} schedule */
function scheduleLine(schedule) {
  const { everySeconds, next, failure, overdue } = schedule;
  return h(
    "p.sub",
    null,
    (failure || overdue) && [badge({ word: failure ? "Failing" : "Overdue", tone: "warn" }), " "],
    `Every ${duration(1000 * everySeconds)}, keeping ${retention(schedule)}. `,
    failure ? `Cannot be taken on ${failure}.` : ["Next: ", next ? moment(next) : "now"],
  );
}

/**
 * @param {string} vm
 * @param {API.VMSnapshot} snapshot
 */
function row(vm, snapshot) {
  const { id, name, note, time, author, expires, hosts, missing, frozen, lost } = snapshot;
  const reasons = Object.entries(missing).map(([host, reason]) => h("p.sub", null, `Not on ${host}: ${reason}`));
  return {
    key: id,
    attributes: { "data-snapshot": name },
    cells: [
      [
        name,
        note && h("p.sub", null, note),
        frozen && h("p.sub", null, "File systems frozen"),
        lost && h("p.sub", null, badge({ word: "Data lost", tone: "bad" }), ` It has zeros in ${lost}.`),
      ],
      h("div", null, moment(time), author && h("p.sub", null, `By ${author}`), expires && h("p.sub", null, `Expires ${moment(expires)}`)),
      h("div", null, list(hosts) || badge({ word: "No host", tone: "bad" }), reasons),
      [
        filesButton({ vm, snapshot: id }),
        actionButton(revertSnapshot(vm, snapshot), "Revert", quiet),
        actionButton(cloneVM(vm, snapshot), "Clone", quiet),
        actionButton(deleteSnapshot(vm, snapshot), "Delete", quiet),
      ],
    ],
  };
}
