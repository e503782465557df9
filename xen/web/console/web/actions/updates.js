// The actions that take members in turn through an update or a reboot.

import { call } from "../core/api.js";
import { live } from "../core/live.js";
import { resource } from "../core/resource.js";
import { rootPasswordField } from "./fields.js";
import { dryRun, dryRunAndHandOver } from "./operation.js";

/** @typedef {import("./dialog.js").Action} Action */

const runningRollout = () => (live.pool?.status.rollout?.state === "RUNNING" ? live.pool.status.rollout.id : undefined);

/** @returns {import("./fields.js").Field} */
function kitField() {
  const listing = () => resource("kit choices", 0, () => call("Discs/List", {}));
  return {
    name: "kit",
    label: "Install from",
    get hint() {
      return listing().error ?? "To update Holdfast itself, or without internet, upload a newer installation image to ISO images.";
    },
    get options() {
      const ready = listing().data?.discs.filter(({ state }) => state === "READY") ?? [];
      return [/** @type {[string, string]} */ (["", "Debian's mirrors"]), ...ready.map(({ name }) => name)];
    },
  };
}

/** @returns {Action} */
export const update = () => ({
  command: "update",
  title: "Update the pool",
  intro: "One member at a time is evacuated, updated and rebooted. The card “Rolling update” shows the progress.",
  verb: "Update",
  fields: [kitField(), rootPasswordField("Needed only with an installation image.")],
  async check({ kit, "root-password": rootPassword }) {
    // Another admin could replace the image while the dialog shows its hash.
    const image = kit ? (await call("Discs/List", {})).discs.find(({ name }) => name === kit) : undefined;
    return dryRunAndHandOver(
      { update: { kit, sha256: image?.sha256 }, rootPassword },
      runningRollout,
      "The update has begun. The card “Rolling update” on this page shows its progress. The page pauses while its own member reboots.",
    );
  },
});

/** @type {(member: string) => Action} */
export const rebootMember = (member) => ({
  command: "reboot_member",
  host: member,
  title: `Reboot ${member}`,
  intro: "Any VMs move to their other hosts first, and return afterwards.",
  verb: "Reboot",
  disruptive: true,
  check: () =>
    dryRunAndHandOver({ rebootMember: { member } }, runningRollout, "The reboot has begun. The card “Reboot” on this page shows its progress."),
});

/** @type {(rollout: API.Rollout) => Action} */
export const cancelUpdate = ({ work }) => ({
  id: "cancel-update",
  command: "update",
  form: "cancel_update",
  title: `Cancel the ${work}`,
  verb: `Cancel the ${work}`,
  check: () => dryRun({ update: { cancel: true } }),
});
