// The scheduled backups on a VM's page.

import { actionButton } from "../actions/dialog.js";
import { setSchedule } from "../actions/policies.js";
import { h } from "../core/dom.js";
import { href } from "../core/router.js";
import { bytes, duration, list, moment, retention } from "../model/format.js";
import { badge, card, facts, progress } from "./parts.js";

/**
 * @param {API.VM} vm
 * @param {API.StatusResponse} status
 */
export function backups({ name, backups, sharedDisk }, status) {
  if (sharedDisk && !backups) return null;
  return card(
    "Backups",
    actionButton(setSchedule(status, name), backups?.to ? "Edit" : "Schedule", { class: "quiet" }),
    !backups?.to && h("p.muted", null, "No schedule. The second copy follows every mistake, so it is no backup."),
    backups && summary(backups, status),
    h("p", null, h("a.button", { href: href("backups", name) }, "Back up or restore")),
  );
}

/**
 * @param {API.Backups} backups
 * @param {API.StatusResponse} status
 */
function summary(backups, status) {
  const { to, everySeconds, at, last, next, percent, verified, destinations = [] } = backups;
  return facts(
    ["Last stored", lastStored(backups, status, "last-backup")],
    ...destinations.map((single) => /** @type {Fact} */ ([`In ${single.to}`, lastStored(single, status)])),
    ["Last verified", h("span", { id: "last-verified" }, verified ? moment(verified) : "Never")],
    last && ["Size", `${bytes(last.bytes)}, in ${last.to} on ${last.host}`],
    Boolean(backups.failure) && ["Problem", [badge({ word: "Failing", tone: "warn" }), h("span", null, failures(backups))]],
    Boolean(to) && ["Schedule", `Every ${duration(1000 * everySeconds)} from ${at} to ${list(to.split(","))}, keeping ${retention(backups)}`],
    Boolean(to) && ["Next", percent !== undefined ? progress("Backup", percent) : next ? moment(next) : "Due now"],
  );
}

/** @typedef {Parameters<typeof facts>[number]} Fact */

/**
 * @param {API.Backups} backups
 * @param {API.StatusResponse} status
 * @param {string} [id]
 */
function lastStored({ last, overdue }, status, id) {
  const age = Date.parse(status.asOf ?? "") - Date.parse(last?.time ?? "");
  return [h("span", { id }, last ? `${duration(Math.max(age, 1000))} ago` : "None yet"), overdue && badge({ word: "Overdue", tone: "warn" })];
}

/** @param {API.Backups} backups */
function failures(backups) {
  const failing = (backups.destinations?.length ? backups.destinations : [backups]).filter(({ failure }) => failure);
  return failing.map(({ failure }) => `Cannot store in ${failure}.`).join(" ");
}
