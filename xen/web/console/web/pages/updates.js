// The pending updates of all members, and the rolling update that installs them.

import { actionButton } from "../actions/dialog.js";
import { update } from "../actions/updates.js";
import { call, messageOf } from "../core/api.js";
import { h } from "../core/dom.js";
import { isStale } from "../core/live.js";
import { machines } from "../core/machines.js";
import { redraw } from "../core/redraw.js";
import { denial } from "../core/session.js";
import { count, moment } from "../model/format.js";
import { updateState } from "../model/machines.js";
import { badge, card, heading, hostLink, loaded, none, notice, prose, table } from "../ui/parts.js";
import { rolloutCard } from "../ui/rollout.js";

/** How long the members may take to fetch their lists of packages. */
const refreshMs = 300_000;

const refresh = { running: false, error: "" };

/**
 * @param {import("../core/live.js").Pool} pool
 * @returns {import("../ui/shell.js").Page}
 */
export function updatesPage({ status }) {
  const listing = machines();
  const columns = ["Member", "Holdfast", "Packages", "Reboot", "Last checked"];
  const rows = (/** @type {API.Machine[]} */ all) => all.map((machine) => row(machine, status));
  return {
    title: "Updates",
    section: "updates",
    content: [
      heading(
        "Updates",
        "Members are updated one at a time, while their VMs run elsewhere.",
        refreshButton(listing.reload),
        actionButton(update(), "Update", { class: "primary" }),
      ),
      refresh.error && notice("warn", h("p", null, prose(refresh.error))),
      status.rollout && rolloutCard(status.rollout),
      card("Members", null, loaded(listing, (all) => table("Updates of the members", columns, rows(all)), "Asking all members…")),
    ],
  };
}

/** @param {() => void} reload */
function refreshButton(reload) {
  const why = denial("operator");
  const onclick = async () => {
    Object.assign(refresh, { running: true, error: "" });
    redraw();
    try {
      await call("Machines/List", { refresh: true }, refreshMs);
    } catch (error) {
      refresh.error = messageOf(error);
    }
    refresh.running = false;
    reload();
  };
  const disabled = isStale() || refresh.running || why !== "";
  return h("button", { "data-action": "refresh", title: why, disabled, onclick }, refresh.running ? "Checking…" : "Check for updates");
}

/**
 * @param {API.Machine} machine
 * @param {API.StatusResponse} status
 */
function row(machine, { members }) {
  const { member, problem, updates, rebootNeeded, refreshed, refreshProblem } = machine;
  const version = members.find(({ name }) => name === member)?.version || none();
  const details = problem
    ? [h("p", null, prose(problem)), none(), none()]
    : [
        h("div", null, badge(updateState(machine), true), updates.length > 0 && packages(updates)),
        rebootNeeded ? badge({ word: "Needed", tone: "warn" }) : "Not needed",
        h("div", null, refreshed ? moment(refreshed) : "Never", refreshProblem && h("p.sub", null, prose(refreshProblem))),
      ];
  return { key: member, attributes: { "data-member": member }, cells: [hostLink(member), version, ...details] };
}

/** @param {API.PackageUpdate[]} updates */
function packages(updates) {
  const securityFirst = updates.toSorted((a, b) => Number(b.security) - Number(a.security));
  const items = securityFirst.map(({ name, installed, available, security }) =>
    h(
      "li",
      { key: name },
      h("p", null, name, security && [" ", h("span.chip", null, "security")]),
      h("p.sub", null, installed ? `${installed} → ${available}` : `${available}, new`),
    ),
  );
  return h("details", null, h("summary", null, count(updates.length, "package")), h("ul.notes", null, items));
}
