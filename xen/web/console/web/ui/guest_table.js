// A table of guests, each with its dial.

import { actionButton } from "../actions/dialog.js";
import { start, stop } from "../actions/vm.js";
import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";
import { bytes, count } from "../model/format.js";
import { sorted } from "../model/guests.js";
import { recoveryState } from "../model/states.js";
import { dial } from "./dial.js";
import { icon } from "./icons.js";
import { badge, hostLink, progress, prose, vmLink } from "./parts.js";

/** @typedef {import("../model/guests.js").Guest} Guest */

const order = { column: "name", descending: false };

/** @param {Guest[]} guests */
export function guestTable(guests) {
  const head = [header("name", "VM"), header("state", "State"), header("host", "Runs on"), header("level", "Level")];
  return h(
    "table.guests",
    { "aria-label": "VMs" },
    h("thead", null, h("tr", null, head, h("th", { scope: "col" }, h("span.hidden", null, "Actions")))),
    h("tbody", null, sorted(guests, order.column, order.descending).map(row)),
  );
}

/**
 * @param {string} column
 * @param {string} label
 */
function header(column, label) {
  const active = order.column === column;
  const onclick = () => {
    Object.assign(order, { column, descending: active && !order.descending });
    redraw();
  };
  return h(
    "th",
    { scope: "col", "aria-sort": active && (order.descending ? "descending" : "ascending") },
    h("button.sort", { onclick }, label, active && icon(order.descending ? "down" : "up")),
  );
}

/** @param {Guest} guest */
function row(guest) {
  const { name, host, level, state, vm, unmanaged } = guest;
  const { vcpus = 0, memoryBytes = 0 } = vm ?? unmanaged ?? {};
  const subtitle = [
    vm ? vm.group : "Not in the pool",
    vcpus && count(vcpus, "vCPU"),
    Number(memoryBytes) && bytes(memoryBytes),
    vm?.cpuPercent !== undefined && `load\u00a0${vm.cpuPercent}\u00a0%`,
  ]
    .filter(Boolean)
    .join(", ");
  return h(
    "tr",
    { key: JSON.stringify([name, vm ? "" : host]), "data-vm": name, "data-state": vm?.state ?? "UNMANAGED", "data-level": level },
    h("th", { scope: "row" }, vm ? vmLink(name) : name, subtitle && h("p.sub", null, subtitle)),
    h("td.state", null, badge(state), detail(guest)),
    h("td.hosts", null, hostLink(host), level !== "none" && vm?.otherCopy && h("span.muted", null, ` copy on ${vm.otherCopy}`)),
    h("td.level", null, dial(guest)),
    h("td.power", null, vm && powerButton(vm)),
  );
}

/** @param {API.VM} vm */
function powerButton(vm) {
  const quiet = { class: "quiet" };
  return vm.state === "OFF" ? actionButton(start(vm), "Start", quiet) : actionButton(stop(vm), "Stop", quiet);
}

/** @param {Guest} guest */
function detail({ vm, unmanaged, state }) {
  if (vm?.copiedPercent !== undefined)
    return h("p.sub", null, progress(`Resync of ${vm.name}`, vm.copiedPercent, vm.readyInSeconds));
  const recovery = vm?.recovery && recoveryState(vm.recovery);
  const simplyOff = vm?.state === "OFF" && state.tone === "idle" && vm.restoredPercent === undefined;
  const note = simplyOff ? "" : (vm?.note ?? unmanaged?.obstacle);
  const text = note || (recovery?.tone === "warn" && `Recovery copy: ${recovery.word.toLowerCase()}`);
  return text && h("p.sub", null, prose(text));
}
