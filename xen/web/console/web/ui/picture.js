// The live picture of the pool. Each host is a column, and each guest a row: solid where it runs, outlined where it has a copy.
//
//                    witness
//             ┌──────┘     └──────┐
//         ┌── a ──┐─── a1 ───┌── b ──┐
//         │ [db]──┼─ in sync ┼─▶(db) │
//         └───────┘          └───────┘

import { h } from "../core/dom.js";
import { href } from "../core/router.js";
import { bytes, count, duration } from "../model/format.js";
import { allGuests } from "../model/guests.js";
import { lanes } from "../model/lanes.js";
import { linkState, memberState, recoveryState } from "../model/states.js";
import { sign } from "./icons.js";
import { shown } from "./parts.js";
import { fitted, textWidth } from "./sized.js";

/** @typedef {import("../core/live.js").Pool} Pool */
/** @typedef {import("../model/lanes.js").Lane} Lane */
/** @typedef {ReturnType<typeof layout>} Layout */

const mostRows = 12;
const headHeight = 76;
const witnessHeight = 48;
const detourHeight = 24;

/**
 * Reports whether the picture has room for a pool's hosts, and for enough of their names to tell them apart.
 * @param {Pool} pool
 * @param {number} width
 */
export function fitsPicture(pool, width) {
  const at = layout(pool, width);
  const labels = new Set(at.hosts.map((host) => hostLabel(host, at)));
  return labels.size > 0 && labels.size === at.hosts.length && labels.size <= (width < 325 ? 2 : width < 480 ? 3 : 4);
}

/**
 * @param {API.Member} host
 * @param {Layout} at
 */
const hostLabel = (host, at) => fitted(host.name, at.column - 2 * at.padding - 27, 15);

/**
 * @param {Pool} pool
 * @param {number} width
 */
function layout(pool, width) {
  const hosts = pool.status.members.filter((member) => member.role === "host");
  const witness = pool.status.members.find((member) => member.role === "witness");
  const rows = lanes(allGuests(pool), mostRows);
  const narrow = width < 480;
  const gap =
    hosts.length < 2
      ? 0
      : Math.round(Math.min(220, (width * (narrow ? 0.22 : hosts.length > 2 ? 0.25 : 0.29)) / (hosts.length - 1)));
  const column = Math.min(320, Math.floor((width - 2 - gap * (hosts.length - 1)) / hosts.length));
  const margin = Math.round((width - column * hosts.length - gap * (hosts.length - 1)) / 2);
  const index = (/** @type {string | undefined} */ name) => hosts.findIndex((host) => host.name === name);
  const top = witness ? witnessHeight + 44 : 1;
  const row = narrow ? 48 : 40;
  return {
    ...{ hosts, witness, rows, width, gap, column, top, row, index },
    bottom: top + headHeight + Math.max(1, rows.length) * row + 12,
    padding: column < 150 ? 6 : 12,
    left: (/** @type {string} */ name) => margin + index(name) * (column + gap),
  };
}

/**
 * @param {Pool} pool
 * @param {number} width
 */
export function picture(pool, width) {
  const at = layout(pool, width);
  const distance = (/** @type {API.MemberLink} */ link) => Math.abs(at.index(link.from) - at.index(link.to));
  const betweenHosts = pool.links.filter((link) => at.index(link.from) >= 0 && at.index(link.to) >= 0);
  const detours = betweenHosts.filter((link) => distance(link) > 1);
  const height = at.bottom + (detours.length > 0 ? detours.length * detourHeight + 12 : 2);
  return h(
    "svg.picture",
    { width, height, role: "group", "aria-label": "Hosts, links and copies" },
    pool.links.map((link) => witnessLink(link, at)),
    betweenHosts.map((link) => distance(link) === 1 && directLink(link, betweenHosts, at)),
    detours.map((link, i) => detour(link, i, at)),
    at.witness && witnessBox(at.witness, at),
    at.hosts.map((host) => hostColumn(host, at)),
    at.rows.map((lane, i) => guestRow(lane, at.top + headHeight + 6 + (i + 0.5) * at.row, at)),
  );
}

/**
 * A label on a line.
 * @param {string} text
 * @param {number} x of its centre
 * @param {number} y
 */
function label(text, x, y) {
  const width = 6.2 * text.length + 8;
  return h(
    "g.label",
    null,
    h("rect", { x: x - width / 2, y: y - 8, width, height: 16, rx: 8 }),
    h("text", { x, y: y + 4 }, text),
  );
}

/**
 * @param {API.MemberLink} link
 * @param {string} path
 * @param {number} x of its label
 * @param {number} y
 * @param {number} room for its label
 */
function wire(link, path, x, y, room) {
  const { tone, word } = shown(linkState(link), true);
  const description = `Link ${link.name} between ${link.from} and ${link.to}: ${word.toLowerCase()}`;
  const suffix = tone === "bad" ? (room > 70 ? " down" : "×") : tone === "unknown" ? "?" : "";
  return h(
    "g.wire",
    { key: `${link.from} ${link.to} ${link.name}`, class: tone, role: "img", "aria-label": description },
    h("title", null, description),
    h("path", { d: path }),
    label(link.name + suffix, x, y),
  );
}

/**
 * @param {API.MemberLink} link
 * @param {Layout} at
 */
function witnessLink(link, at) {
  const host = link.from === at.witness?.name ? link.to : link.to === at.witness?.name ? link.from : "";
  if (at.index(host) < 0) return undefined;
  const from = at.width / 2 + (at.index(host) - (at.hosts.length - 1) / 2) * 28;
  const to = at.left(host) + at.column / 2;
  const middle = (witnessHeight + at.top) / 2;
  return wire(
    link,
    `M${from} ${witnessHeight}C${from} ${middle + 12} ${to} ${middle - 12} ${to} ${at.top}`,
    (from + to) / 2,
    middle,
    at.column,
  );
}

/**
 * A link between neighbouring columns.
 * @param {API.MemberLink} link
 * @param {API.MemberLink[]} all
 * @param {Layout} at
 */
function directLink(link, all, at) {
  const parallel = all.filter((other) => other.from === link.from && other.to === link.to);
  const x = Math.min(at.left(link.from), at.left(link.to)) + at.column;
  const y = at.top + headHeight / 2 + (parallel.indexOf(link) - (parallel.length - 1) / 2) * 19;
  return wire(link, `M${x} ${y}h${at.gap}`, x + at.gap / 2, y, at.gap);
}

/**
 * A link that passes below the columns between its ends.
 * @param {API.MemberLink} link
 * @param {number} number
 * @param {Layout} at
 */
function detour(link, number, at) {
  const [a, b] = [at.left(link.from), at.left(link.to)].sort((p, q) => p - q);
  const [from, to] = [a + at.column / 2 - 10 * number, b + at.column / 2 + 10 * number];
  const y = at.bottom + (number + 1) * detourHeight;
  return wire(link, `M${from} ${at.bottom}V${y - 8}q0 8 8 8H${to - 8}q8 0 8-8V${at.bottom}`, (from + to) / 2, y, at.column);
}

/**
 * @param {API.Member} member
 * @param {...import("../core/dom.js").Child} shapes
 */
function memberBox(member, ...shapes) {
  const { tone, word } = shown(memberState(member), true);
  return h(
    "a.member",
    { key: member.name, class: tone, href: href("host", member.name), "data-member": member.name, "data-state": member.state },
    h("title", null, `${member.name}, ${member.role}: ${word}`),
    shapes,
  );
}

/**
 * @param {API.Member} witness
 * @param {Layout} at
 */
function witnessBox(witness, at) {
  const { tone, word } = shown(memberState(witness), true);
  const width = 184;
  const x = (at.width - width) / 2;
  return memberBox(
    witness,
    h("rect.box", { x, y: 1, width, height: witnessHeight - 1, rx: 10 }),
    sign(tone, { x: x + 12, y: 16, width: 16, height: 16 }),
    h("text.name", { x: x + 36, y: 22 }, fitted(witness.name, width - 46, 15)),
    h("text.detail", { x: x + 36, y: 38 }, `Witness, ${word.toLowerCase()}`),
  );
}

/**
 * @param {API.Member} host
 * @param {Layout} at
 */
function hostColumn(host, at) {
  const { tone, word } = shown(memberState(host), true);
  const x = at.left(host.name) + at.padding + 2;
  const inner = at.column - 2 * at.padding - 4;
  const [used, capacity] = [Number(host.committedBytes), Number(host.capacityBytes)];
  const memory = inner > 185 ? `${bytes(used)} of ${bytes(capacity)}` : `${Math.round((100 * used) / capacity)} % RAM`;
  return memberBox(
    host,
    h("rect.box", { x: at.left(host.name), y: at.top, width: at.column, height: at.bottom - at.top, rx: 12 }),
    sign(tone, { x, y: at.top + 14, width: 16, height: 16 }),
    h("text.name", { x: x + 23, y: at.top + 27 }, hostLabel(host, at)),
    h(
      "text.detail",
      { x, y: at.top + 50 },
      fitted(tone === "ok" && host.site && inner > 200 ? `${word}, ${host.site}` : word, inner, 12),
    ),
    capacity > 0 && inner > (tone === "ok" ? 110 : 185) && h("text.detail.end", { x: x + inner, y: at.top + 50 }, memory),
    capacity > 0 && h("rect.track", { x, y: at.top + 59, width: inner, height: 4, rx: 2 }),
    capacity > 0 && h("rect.used", { x, y: at.top + 59, width: inner * Math.min(1, used / capacity), height: 4, rx: 2 }),
    at.rows.length === 0 && h("text.detail", { x, y: at.top + headHeight + 28 }, "No VMs"),
  );
}

/**
 * @param {Lane} lane
 * @param {number} y of its middle
 * @param {Layout} at
 */
function guestRow(lane, y, at) {
  const [{ vm, host, state, name: first, level }] = lane.guests;
  if (at.index(host) < 0) return undefined;
  const single = lane.guests.length === 1;
  const name = single ? first : count(lane.guests.length, "VM");
  const { tone, word } = shown(state);
  const copy = vm && at.index(vm.otherCopy) >= 0 && level !== "none" ? vm.otherCopy : "";
  const recovery = vm?.recovery && at.index(vm.recoveryCopy) >= 0 ? vm.recovery : undefined;
  const lost = at.hosts[at.index(copy)]?.state === "SILENT";
  const progress = lane.percent === undefined ? "" : `${lane.percent} %`;
  const description = [`${name} on ${host}: ${word}`, single && `level ${level}`, copy && `copy on ${copy}`, progress];
  return h(
    "a.guest",
    {
      key: lane.key,
      class: tone,
      href: single && vm ? href("vm", first) : href("guests"),
      "data-vm": single && first,
      "data-state": vm?.state ?? "UNMANAGED",
    },
    h("title", null, description.filter(Boolean).join(", ")),
    vm && recovery && recoveryCopy(vm, recovery, single, y, at),
    copy &&
      stream(host, copy, progress || (tone === "ok" ? "in sync" : word.toLowerCase()), y, at, {
        progress: progress !== "",
        cut: lost,
      }),
    copy &&
      pill("copy", copy, y, at, {
        name,
        note: lost ? "unreachable" : vm?.sharedDisk ? "standby" : "copy",
        percent: lane.percent,
      }),
    pill(vm && state.word !== "Off" ? "running" : "other", host, y, at, {
      name,
      tone,
      note: state.word === "Off" ? "off" : single ? level : "",
    }),
  );
}

/**
 * @param {API.VM} vm
 * @param {API.Recovery} recovery
 * @param {boolean} single
 * @param {number} y
 * @param {Layout} at
 */
function recoveryCopy(vm, recovery, single, y, at) {
  const { tone, word } = shown(recoveryState(recovery));
  const distance = (/** @type {string} */ host) =>
    at.index(host) < 0 ? Infinity : Math.abs(at.index(host) - at.index(vm.recoveryCopy));
  const nearest = distance(vm.otherCopy) < distance(vm.runsOn) ? vm.otherCopy : vm.runsOn;
  const ms = Number(recovery.ageMs);
  const age = single && tone === "ok" && ms >= 0 ? `${ms < 1000 ? "< 1 s" : duration(ms)} old` : word.toLowerCase();
  return h(
    "g.recovery",
    { class: tone },
    stream(nearest, vm.recoveryCopy, age, y, at, { cut: recovery.state === "CUT_OFF" }),
    pill("copy", vm.recoveryCopy, y, at, { name: "Recovery", note: single ? "" : "copies", percent: recovery.copiedPercent }),
  );
}

/**
 * The arrow from a guest to a copy.
 * @param {string} from
 * @param {string} to
 * @param {string} text
 * @param {number} y
 * @param {Layout} at
 * @param {{progress?: boolean, cut: boolean}} options
 */
function stream(from, to, text, y, at, { progress, cut }) {
  const direction = Math.sign(at.index(to) - at.index(from));
  const reach = direction * (at.column / 2 - at.padding);
  const [start, end] = [at.left(from) + at.column / 2 + reach, at.left(to) + at.column / 2 - reach - 2 * direction];
  return h(
    "g.stream",
    { class: progress && "flowing" },
    h("path.line", { d: `M${start} ${y}H${end}` }),
    !cut && h("path", { d: `M${end - 5 * direction} ${y - 4}L${end} ${y}l${-5 * direction} 4` }),
    6.2 * text.length + 10 <= at.gap && label(text, at.left(to) + at.column / 2 - (direction * (at.column + at.gap)) / 2, y),
  );
}

/**
 * @param {string} kind running, copy or other
 * @param {string} host
 * @param {number} y
 * @param {Layout} at
 * @param {{name: string, note: string, tone?: import("../model/states.js").Tone, percent?: number}} content
 */
function pill(kind, host, y, at, { name, note, tone, percent }) {
  const [x, width, height] = [at.left(host) + at.padding, at.column - 2 * at.padding, at.row - (at.row > 44 ? 4 : 8)];
  const indent = tone ? 28 : 10;
  const room = width - indent - 6;
  const rest = room - 6 * note.length - 10;
  const hasNote = note !== "" && rest >= Math.min(80, textWidth(name, 13)); // the name matters more
  return h(
    "g.pill",
    { class: kind },
    h("rect.body", { x, y: y - height / 2, width, height, rx: 7 }),
    percent !== undefined &&
      h("rect.filled", { x: x + 1, y: y - height / 2 + 1, width: ((width - 2) * percent) / 100, height: height - 2, rx: 6 }),
    tone && sign(tone, { x: x + 8, y: y - 7, width: 14, height: 14 }),
    h("text.title", { x: x + indent, y: y + 4.5 }, fitted(name, hasNote ? rest : room, 13)),
    hasNote && h("text.detail.end", { x: x + width - 10, y: y + 4 }, note),
  );
}
