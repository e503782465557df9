// Creating a VM.

import { levelLabel, levels } from "../model/states.js";
import { dryRun } from "./operation.js";

/** @type {import("./fields.js").Field} */
export const isoField = {
  name: "iso",
  label: "ISO image",
  hint: "Its path on the hosts. Both of the VM's hosts need it there.",
  attributes: { placeholder: "/srv/iso/debian.iso" },
};

/**
 * @param {string} name
 * @param {string} label
 * @param {number} value
 * @param {number | "any"} step
 * @returns {import("./fields.js").Field}
 */
const amount = (name, label, value, step) => ({
  ...{ name, label, type: "number", value: String(value) },
  attributes: { required: true, min: step === 1 ? 1 : 0, max: 1e6, step },
});

/**
 * @param {API.StatusResponse} status
 * @returns {import("./dialog.js").Action}
 */
export function createVM({ members }) {
  const hosts = members.filter(({ role, state }) => role === "host" && state === "WELL").map(({ name }) => name);
  /** @type {import("./fields.js").Field[]} */
  const fields = [
    { name: "vm", label: "Name", attributes: { required: true } },
    {
      name: "os",
      label: "Operating system",
      options: [
        ["linux", "Linux"],
        ["windows", "Windows"],
      ],
    },
    isoField,
    amount("disk", "Disk in GiB", 20, "any"),
    amount("memory", "Memory in GiB", 2, "any"),
    amount("vcpus", "vCPUs", 1, 1),
    { name: "level", label: "Level", value: "ha", options: levels.map((level) => [level, levelLabel(level)]) },
    { name: "on", label: "Host", options: hosts },
    { name: "bridge", label: "Bridge", attributes: { placeholder: "The host's default" } },
  ];
  const mebibytes = (/** @type {string} */ gibibytes) => Math.ceil(Number(gibibytes) * 1024);
  return {
    ...{ id: "create", command: "create_vm", title: "Create a VM", verb: "Create", fields },
    check: ({ vm, os, iso, disk, memory, vcpus, level, on, bridge }) =>
      dryRun({
        createVm: {
          ...{ vm: vm.trim(), os, iso: iso.trim(), level, on, bridges: [bridge.trim()] },
          ...{ diskBytes: [String(mebibytes(disk) * 2 ** 20)], memoryMib: mebibytes(memory), vcpus: Number(vcpus) },
        },
      }),
  };
}
