// The cards on a member's page with the disks, NICs and SSH keys of its machine.

import { actionButton } from "../actions/dialog.js";
import { addBridge, addLink, addSSHKey, useDisks } from "../actions/machine.js";
import { h } from "../core/dom.js";
import { machines } from "../core/machines.js";
import { bytes, list } from "../model/format.js";
import { arrayState, diskState, unusedNICs } from "../model/machines.js";
import { badge, card, facts, loaded, none, progress, prose, table } from "./parts.js";

const quiet = { class: "quiet" };
const unused = () => h("span.muted", null, "Unused");

/**
 * @param {API.Member} member
 * @param {API.StatusResponse} status
 */
export function machineCards({ name, role }, status) {
  const listing = machines(name);
  const machine = listing.data?.[0];
  if (!machine || machine.problem) {
    return card("Disks and networks", null, loaded(listing, () => h("p.muted", null, prose(machine?.problem ?? "Not known."))));
  }
  const isHost = role === "host";
  return [disks(machine, isHost), h("div.halves", null, networks(machine, isHost, status), keys(machine))];
}

/**
 * @param {API.Machine} machine
 * @param {boolean} isHost
 */
function disks(machine, isHost) {
  const diskRows = machine.disks.map((disk) => ({
    key: disk.name,
    attributes: { "data-disk": disk.name, "data-health": disk.health },
    cells: [
      disk.name,
      disk.model || none(),
      disk.serial || none(),
      bytes(disk.bytes),
      list(disk.uses) || unused(),
      h("div", null, badge(diskState(disk), true), disk.finding && h("p.sub", null, prose(disk.finding))),
    ],
  }));
  const arrayRows = machine.arrays.map((array) => ({
    key: array.name,
    attributes: { "data-array": array.use, "data-degraded": String(array.degraded) },
    cells: [
      array.name,
      array.level,
      array.disks.join(", "),
      array.use,
      h(
        "div",
        null,
        badge(arrayState(array), true),
        array.rebuiltPercent !== undefined && h("p", null, progress(`Rebuild of ${array.name}`, array.rebuiltPercent)),
      ),
    ],
  }));
  return card(
    "Disks",
    actionButton(useDisks(machine, isHost), "Replace or add", quiet),
    table("Disks", ["Disk", "Model", "Serial", "Size", "Use", "Health"], diskRows),
    arrayRows.length > 0 && table("RAID arrays", ["Array", "Level", "Disks", "Use", "State"], arrayRows),
  );
}

/**
 * @param {API.Machine} machine
 * @param {boolean} isHost
 * @param {API.StatusResponse} status
 */
function networks(machine, isHost, { members }) {
  const rows = machine.nics.map(({ name, mac, carrier, use }) => ({
    key: name,
    attributes: { "data-nic": name },
    cells: [
      name,
      h("p.sub", null, mac),
      use || unused(),
      badge(carrier ? { word: "Connected", tone: "ok" } : { word: "No carrier", tone: use ? "warn" : "idle" }, true),
    ],
  }));
  const canAdd = isHost && unusedNICs(machine).length > 0;
  return card(
    "Networks",
    canAdd && [actionButton(addBridge(machine), "Add bridge", quiet), actionButton(addLink(members), "Add replication link", quiet)],
    table("NICs", ["NIC", "MAC", "Use", "State"], rows),
    isHost && facts(["Bridges for VMs", machine.bridges.join(", ") || "None"]),
  );
}

/** @param {API.Machine} machine */
function keys({ member, sshKeys }) {
  const items = sshKeys.map((key) => h("li", null, h("code", null, key)));
  return card(
    "SSH keys",
    actionButton(addSSHKey(member), "Add key", quiet),
    items.length > 0 ? h("ul.items", null, items) : h("p.muted", null, "No key can log in as root."),
  );
}
