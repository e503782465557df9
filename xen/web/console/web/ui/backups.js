// The scheduled backups on a VM's page.

import { actionButton } from "../actions/dialog.js";
import { setSchedule } from "../actions/policies.js";
import { h } from "../core/dom.js";
import { href } from "../core/router.js";
import { bytes, duration, moment } from "../model/format.js";
import { badge, card, facts, progress } from "./parts.js";

/**
 * @param {API.VM} vm
 * @param {API.StatusResponse} status
 */
export function backups({ name, backups, sharedDisk }, status) {
  if (sharedDisk && !backups) return null;
  const { to, everySeconds = 0, at, keep, last, next, percent, overdue, failure, verified } = backups ?? {};
  const age = Date.parse(status.asOf ?? "") - Date.parse(last?.time ?? "");
  return card(
    "Backups",
    actionButton(setSchedule(status, name), to ? "Edit" : "Schedule", { class: "quiet" }),
    !to && h("p.muted", null, "No schedule. The second copy follows every mistake, so it is no backup."),
    backups &&
      facts(
        [
          "Last stored",
          [
            h("span", { id: "last-backup" }, last ? `${duration(Math.max(age, 1000))} ago` : "None yet"),
            overdue && badge({ word: "Overdue", tone: "warn" }),
          ],
        ],
        ["Last verified", h("span", { id: "last-verified" }, verified ? moment(verified) : "Never")],
        last && ["Size", `${bytes(last.bytes)}, in ${last.to} on ${last.host}`],
        Boolean(failure) && ["Problem", [badge({ word: "Failing", tone: "warn" }), h("span", null, `Cannot store in ${failure}.`)]],
        Boolean(to) && ["Schedule", `Every ${duration(1000 * everySeconds)} from ${at} to ${to}, keeping ${keep}`],
        Boolean(to) && ["Next", percent !== undefined ? progress("Backup", percent) : next ? moment(next) : "Due now"],
      ),
    h("p", null, h("a.button", { href: href("backups", name) }, "Back up or restore")),
  );
}
