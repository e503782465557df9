// The rules about where VMs run, which level they have, and in which order they boot.

import { actionButton } from "../actions/dialog.js";
import { addApart, policiesOf, removeApart, setGroup, setPolicies } from "../actions/policies.js";
import { h } from "../core/dom.js";
import { byName, list } from "../model/format.js";
import { icon } from "../ui/icons.js";
import { badge, card, download, empty, heading, hostLink, none, notice, prose, table, vmLink } from "../ui/parts.js";

const quiet = { class: "quiet" };
/** @type {{class: string, icon: "plus"}} */
const add = { class: "quiet", icon: "plus" };

/** @param {import("../core/live.js").Pool} pool */
export function policiesPage({ status }) {
  const { policies, brokenRules } = status;
  const save = () => download("policies.toml", policies?.file ?? "");
  return {
    title: "Policies",
    section: "policies",
    content: [
      heading(
        "Policies",
        [
          brokenRules.length === 0 && policies && badge({ word: "Satisfied", tone: "ok" }),
          h("span", null, "No policy ever prevents a failover."),
        ],
        policies && h("button", { "data-action": "download", onclick: save }, icon("download"), "Download as a file"),
      ),
      brokenRules.length > 0 &&
        notice(
          "warn",
          h("p.strong", null, "Broken rules"),
          brokenRules.map((rule) => h("p", null, prose(rule))),
        ),
      groups(status),
      apart(status),
      vms(status),
      members(status),
    ],
  };
}

/** @param {Record<string, string>} values */
function chips(values) {
  const entries = Object.entries(values).sort(([a], [b]) => byName(a, b));
  return entries.length > 0
    ? h(
        "span.chips",
        null,
        entries.map(([key, value]) => h("span.chip", null, `${key} `, h("strong", null, value))),
      )
    : none();
}

/**
 * @param {API.StatusResponse} status
 * @param {import("../actions/policies.js").Kind} kind
 * @param {string} name
 */
const editable = (status, kind, name) => [
  chips(policiesOf(status, kind, name)),
  actionButton(setPolicies(status, kind, name), "Edit", quiet),
];

/** @param {API.StatusResponse} status */
function groups(status) {
  const names = new Set([...Object.keys(status.policies?.groups ?? {}), ...status.vms.map((vm) => vm.group).filter(Boolean)]);
  const rows = [...names].sort(byName).map((name) => {
    const members = status.vms.filter((vm) => vm.group === name).map((vm) => vm.name);
    return {
      key: name,
      cells: [[name, h("p.sub", null, list(members.sort(byName)) || "No VMs")], ...editable(status, "groups", name)],
    };
  });
  return card(
    "Groups",
    status.vms.length > 0 && actionButton(setGroup(status.vms.map((vm) => vm.name).sort(byName)), "Add a VM", add),
    rows.length > 0
      ? table("Groups", ["Group", "Policies", ""], rows)
      : empty("No groups", "VMs in a group share a level, a start order and placement rules."),
  );
}

/** @param {API.StatusResponse} status */
function apart(status) {
  const rows = (status.policies?.apart ?? []).map((rule) => ({
    key: rule.vms.join(),
    cells: [
      rule.vms.join(", "),
      rule.copies ? "No host has a copy of two of them." : "No host runs two of them.",
      actionButton(removeApart(rule), "Remove", quiet),
    ],
  }));
  return card(
    "Kept apart",
    actionButton(addApart(), "Add a rule", add),
    rows.length > 0
      ? table("VMs that are kept apart", ["VMs", "Rule", ""], rows)
      : empty("No rules", "Keep VMs that stand in for each other on different hosts."),
  );
}

/** @param {API.StatusResponse} status */
function vms(status) {
  // A VM that only names its group is listed with that group.
  const names = Object.keys(status.policies?.vms ?? {}).filter(
    (name) => Object.keys(policiesOf(status, "vms", name)).join() !== "group",
  );
  const rows = names.sort(byName).map((name) => ({ key: name, cells: [vmLink(name), ...editable(status, "vms", name)] }));
  return card(
    "VMs",
    null,
    rows.length > 0
      ? table("Policies of VMs", ["VM", "Policies", ""], rows)
      : empty("No VM has policies of its own", "Set them on the VM's page."),
  );
}

/** @param {API.StatusResponse} status */
function members(status) {
  const rows = status.members.map(({ name }) => ({ key: name, cells: [hostLink(name), ...editable(status, "hosts", name)] }));
  return card("Members", null, table("Policies of members", ["Member", "Policies", ""], rows));
}
