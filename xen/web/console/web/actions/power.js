// The actions that power the whole pool down, and take that back.

import { dryRun } from "./operation.js";

/**
 * @param {API.StatusResponse} status
 * @returns {import("./dialog.js").Action}
 */
export function powerDown({ pool, members }) {
  const confirm = pool || "pool";
  const hosts = members.filter(({ role }) => role === "host").map(({ name }) => name);
  return {
    command: "power_down",
    title: "Power the pool down",
    intro: "All VMs shut down, and then the hosts power off. The console cannot switch them on again.",
    verb: "Power down",
    disruptive: true,
    confirm,
    fields: [
      { name: "except", label: "Hosts that stay on", hint: `Such as one at another site. The pool has: ${hosts.join(", ")}` },
      {
        name: "seconds",
        label: "Seconds for each guest to shut down",
        type: "number",
        hint: "If empty, its shutdown-timeout, or a minute",
        attributes: { min: 0, max: 86400 },
      },
    ],
    check: ({ except, seconds }) =>
      dryRun({
        powerDown: { except: except.split(/[\s,]+/).filter(Boolean) },
        shutdownSeconds: seconds === "" ? undefined : Number(seconds),
        confirm,
      }),
  };
}

/** @returns {import("./dialog.js").Action} */
export const cancelPowerDown = () => ({
  id: "cancel-power-down",
  command: "power_down",
  title: "End the power-down",
  verb: "Start the VMs",
  check: () => dryRun({ powerDown: { cancel: true } }),
});
