// The actions that change policies. docs/reference/settings.md explains the keys.

import { call } from "../core/api.js";
import { resource } from "../core/resource.js";
import { list } from "../model/format.js";
import { changedValues } from "./fields.js";
import { dryRun } from "./operation.js";
import { settingFields } from "./setting_fields.js";

/** @typedef {import("./dialog.js").Action} Action */
/** @typedef {"vms" | "groups" | "hosts"} Kind */

/** Each of a VM's schedules has a dialog of its own. */
const schedule = settingFields("VM", /^backup-/);
const snapshotSchedule = settingFields("VM", /^snapshot-(every|at|keep)/);
const keys = { vms: settingFields("VM", /^(?!backup-|snapshot-(every|at|keep))/), groups: settingFields("group"), hosts: settingFields("host") };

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
 * Offers the pool's destinations. The getters run only while a dialog shows the field, so each dialog loads the list once.
 * @param {import("./fields.js").Field} field
 * @param {string} vm limits the backups that come with the list
 * @param {string[]} words what else is offered
 * @returns {import("./fields.js").Field}
 */
function destinationField(field, vm, words) {
  const listing = () => resource("destination choices", 0, () => call("Destinations/List", { vm }));
  return {
    ...field,
    get hint() {
      return listing().error ?? "To add one, go to Backups, Add destination.";
    },
    get options() {
      const names = listing().data?.destinations.map(({ name }) => name) ?? [];
      // The present value comes first and stays, so that it is still selected when the list arrives, even if that lacks it.
      const values = new Set([field.value ?? "", "", ...words, ...names]);
      return [...values].map((value) => /** @type {[string, string]} */ ([value, value || "Not set"]));
    },
  };
}

/**
 * Returns the two fields that stand for the list in backup-to.
 * @param {import("./fields.js").Field} field
 * @param {string} vm
 */
function destinationFields(field, vm) {
  const [first, ...further] = field.value?.split(",") ?? [];
  const also = { name: "backup-also-to", label: "Also back up to", value: further.join(",") };
  return [destinationField({ ...field, value: first }, vm, ["off"]), destinationField(also, vm, [])];
}

/**
 * Joins the values of those fields.
 * @param {import("./dialog.js").Values} values
 */
function withDestinations({ "backup-to": first, "backup-also-to": further, ...values }) {
  const names = first === "off" ? [first] : [first, ...(further?.split(",") ?? [])];
  return { ...values, "backup-to": [...new Set(names.filter(Boolean))].join(",") };
}

/**
 * @param {API.StatusResponse} status
 * @param {Kind} kind
 * @param {string} name
 * @param {import("./fields.js").Field[]} offered
 * @returns {Action}
 */
export function setPolicies(status, kind, name, offered = keys[kind]) {
  const current = policiesOf(status, kind, name);
  const isWitness = status.members.some((member) => member.name === name && member.role === "witness");
  const fields = offered
    .filter((field) => !isWitness || field.name === "site")
    .map((field) => ({ ...field, value: current[field.name] }));
  return {
    id: "set-policies",
    command: "set",
    title: `Policies of ${name}`,
    intro: current.group && `An empty field has the value of the group ${current.group}, or else the default.`,
    verb: "Save",
    role: kind === "hosts" ? "admin" : undefined,
    fields: fields.flatMap((field) => (field.name === "backup-to" ? destinationFields(field, name) : field)),
    check: async (values) => dryRun({ set: { name, policy: changedValues(fields, withDestinations(values)) } }),
  };
}

/**
 * @param {API.StatusResponse} status
 * @param {string} name of a VM
 * @returns {Action}
 */
export function setSchedule(status, name) {
  return { ...setPolicies(status, "vms", name, schedule), id: "set-schedule", title: `Backups of ${name}`, role: "admin" };
}

/**
 * @param {API.StatusResponse} status
 * @param {string} name of a VM
 * @returns {Action}
 */
export function setSnapshotSchedule(status, name) {
  return { ...setPolicies(status, "vms", name, snapshotSchedule), id: "set-snapshot-schedule", title: `Snapshots of ${name}`, role: "admin" };
}

/**
 * @param {string[]} vms all of the pool
 * @returns {Action}
 */
export const setGroup = (vms) => ({
  id: "set-group",
  command: "set",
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
  command: "apart",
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
  command: "apart",
  title: `Stop keeping ${list(vms)} apart`,
  verb: "Remove rule",
  check: () => dryRun({ apart: { vms, remove: true } }),
});
