// The actions that change policies. docs/reference/settings.md explains the keys.

import { list } from "../model/format.js";
import { levels } from "../model/states.js";
import { changedValues } from "./fields.js";
import { dryRun } from "./operation.js";

/** @typedef {import("./dialog.js").Action} Action */
/** @typedef {import("./fields.js").Field} Field */
/** @typedef {"vms" | "groups" | "hosts"} Kind */

/** @type {(name: string, label: string, ...options: string[]) => Field} */
const choice = (name, label, ...options) => ({ name, label, options: [["", "Not set"], ...options] });

/** @type {Field} */
const repair = { name: "repair", label: "Repair", hint: "auto, always, never, or a mean time between failures such as 24h" };

/** @type {Field[]} */
const placement = [
  choice("second", "Site of the second copy", "other-site", "same-site", "any"),
  choice("balance", "Move the second copy to balance load", "on", "off"),
  { name: "start-order", label: "Start order", hint: "1 to 1000. Lower numbers boot first." },
  { name: "start-delay", label: "Start delay", hint: "How long later VMs wait after it has booted, such as 10s" },
  { name: "start-timeout", label: "Start timeout", hint: "How long later VMs wait for it to boot, such as 2m" },
  { name: "shutdown-timeout", label: "Shutdown timeout", hint: "How long it may take to shut down, up to 15m" },
  repair,
];

/** @type {Field[]} */
const schedule = [
  { name: "backup-to", label: "Back up to", hint: "A destination in the hosts' holdfast.toml, or off" },
  { name: "backup-every", label: "Time between backups", hint: "Such as 6h or 168h. The default is 24h." },
  { name: "backup-at", label: "First backup of a day", hint: "The default is 02:00." },
  { name: "backup-keep", label: "Backups to keep", hint: "The default is 7." },
];

/** @type {Record<Kind, Field[]>} */
const keys = {
  vms: [{ name: "group", label: "Group", hint: "It inherits the policies of its group." }, ...placement],
  groups: [choice("level", "Level of its VMs", ...levels), choice("apart", "Keep apart", "hosts", "copies"), ...placement, ...schedule],
  hosts: [
    { name: "site", label: "Site" },
    { name: "memory", label: "Memory for VMs", hint: "Such as 60GiB. Empty: as measured." },
    repair,
  ],
};

/**
 * @param {API.StatusResponse} status
 * @param {Kind} kind
 * @param {string} name
 * @returns {Record<string, string>}
 */
export function policiesOf(status, kind, name) {
  return new Map(Object.entries(status.policies?.[kind] ?? {})).get(name)?.values ?? {};
}

/**
 * @param {API.StatusResponse} status
 * @param {Kind} kind
 * @param {string} name
 * @returns {Action}
 */
export function setPolicies(status, kind, name) {
  const current = policiesOf(status, kind, name);
  const isWitness = status.members.some((member) => member.name === name && member.role === "witness");
  const fields = keys[kind]
    .filter((field) => !isWitness || field.name === "site")
    .map((field) => ({ ...field, value: current[field.name] }));
  return {
    id: "set-policies",
    title: `Policies of ${name}`,
    verb: "Save",
    role: kind === "hosts" ? "admin" : "operator",
    fields,
    check: async (values) => dryRun({ set: { name, policy: changedValues(fields, values) } }),
  };
}

/**
 * @param {API.StatusResponse} status
 * @param {string} name of a VM
 * @returns {Action}
 */
export function setSchedule(status, name) {
  const current = policiesOf(status, "vms", name);
  const fields = schedule.map((field) => ({ ...field, value: current[field.name] }));
  return {
    id: "set-schedule",
    title: `Backups of ${name}`,
    intro: current.group && `An empty field has the value of the group ${current.group}, or else the default.`,
    verb: "Save",
    role: "admin",
    fields,
    check: async (values) => dryRun({ set: { name, policy: changedValues(fields, values) } }),
  };
}

/**
 * @param {string[]} vms all of the pool
 * @returns {Action}
 */
export const setGroup = (vms) => ({
  id: "set-group",
  title: "Put a VM into a group",
  intro: "A group exists as soon as it has a VM.",
  verb: "Save",
  fields: [
    { name: "name", label: "VM", options: vms },
    { name: "group", label: "Group", attributes: { required: true } },
  ],
  check: ({ name, group }) => dryRun({ set: { name, policy: { group: group.trim() } } }),
});

/** @returns {Action} */
export const addApart = () => ({
  id: "apart",
  title: "Keep VMs apart",
  intro: "No host runs two of them. A failover may still bring them together.",
  verb: "Add rule",
  fields: [
    { name: "vms", label: "VMs", hint: "Two or more names, with commas between them", attributes: { required: true } },
    {
      name: "copies",
      label: "Keep their copies apart too",
      type: "checkbox",
      hint: "Then no failover does. Two VMs need four hosts.",
    },
  ],
  check: ({ vms, copies }) =>
    dryRun({
      apart: {
        vms: vms
          .split(",")
          .map((name) => name.trim())
          .filter(Boolean),
        copies: Boolean(copies),
      },
    }),
});

/**
 * @param {API.Apart} rule
 * @returns {Action}
 */
export const removeApart = ({ vms }) => ({
  id: "remove-apart",
  title: `Stop keeping ${list(vms)} apart`,
  verb: "Remove rule",
  check: () => dryRun({ apart: { vms, remove: true } }),
});
