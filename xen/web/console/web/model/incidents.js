// Groups events into incidents. An incident begins with a warning, takes in the events about the same VMs and members, and ends
// when everything that went wrong in it is over.

import { conditions } from "./catalogue.js";
import { count, duration, list } from "./format.js";

/**
 * @typedef {object} Incident
 * @property {API.Event[]} events oldest first
 * @property {number} start
 * @property {number} [end] Infinity while it lasts; absent if it has none, or that is not known
 * @property {Set<string>} names of the VMs and members that it is about
 * @property {Set<string>} affected those of them that had a warning
 * @property {boolean} spreads a warning is about a member or the pool, so it may have consequences for any VM
 */

/** @typedef {(event: API.Event, status: API.StatusResponse) => boolean} Test */

/** @type {(test: (vm: API.VM) => boolean) => Test} */
const ofVM = (test) => (event, status) => status.vms.some((vm) => vm.name === event.vm && test(vm));

/** @type {(test: (member: API.Member) => boolean) => Test} */
const ofMember = (test) => (event, status) => status.members.some((member) => member.name === event.member && test(member));

const lacksCopy = ofVM((vm) => !["REDUNDANT", "OFF", "UNPROTECTED"].includes(vm.state));

/**
 * Where the status shows that a condition holds. That decides if its end is missing, as when the member was off at that time.
 * @type {Partial<Record<keyof typeof conditions, Test>>}
 */
const shownBy = {
  suspected: ofMember((member) => member.state === "SILENT"),
  "link-down": ofMember((member) => member.links.some((link) => !link.up)),
  "no-quorum": (_, status) => !status.majority,
  exposed: lacksCopy,
  degraded: lacksCopy,
  "disk-fault": lacksCopy,
  retired: ofMember((member) => member.outOfService.length > 0),
  "recovery-late": ofVM((vm) => vm.recovery?.state === "LATE" || vm.recovery?.state === "CUT_OFF"),
  "policy-broken": (_, status) => status.brokenRules.length > 0,
  "split-brain": ofVM((vm) => vm.divergedOn.length > 0),
  "disk-changed": ofVM((vm) => vm.changedOn.length > 0),
  "unmanaged-domain": ofVM((vm) => vm.unmanagedOn.length > 0),
};

/**
 * Stands in for the others. For as long as an alarm lasts, there is a to-do with its code and VM.
 * @type {Test}
 */
const isToDo = ({ kind, vm }, { toDoItems }) => {
  const code = kind.toUpperCase().replaceAll("-", "_");
  return toDoItems.some((item) => item.code === code && item.vm === vm);
};

/** How soon after a warning other events can count as its consequences. */
const consequenceMs = 30_000;

/** @param {API.Event} event */
export const timeOf = (event) => Date.parse(event.time ?? "");

/**
 * Pending updates are worth an alert, but nothing has gone wrong.
 * @param {API.Event} event
 */
const isWarning = (event) => ["WARNING", "CRITICAL"].includes(event.weight) && event.kind !== "security-updates";

/** @param {API.Event} event */
export const isAction = (event) => event.author !== "" || event.kind === "order";

/** @param {API.Event} event */
const subjectOf = (event) => event.vm || event.member;

/**
 * Returns when the condition of each warning ended: Infinity if it still holds. A warning has no entry if it describes no condition,
 * or if the end is missing.
 * @param {API.Event[]} events
 * @param {API.StatusResponse} status
 */
function ends(events, status) {
  /** @type {Map<API.Event, number>} */
  const found = new Map();
  /** @type {Map<string, number>} the time of the next event, by kind, and by kind and subject */
  const next = new Map();
  for (const event of events.toReversed()) {
    const code = /** @type {keyof typeof conditions} */ (event.kind);
    const condition = conditions[code];
    if (condition && isWarning(event)) {
      const suffix = condition.anySubject ? "" : ` ${subjectOf(event)}`;
      let end = Math.min(...condition.clearedBy.map((kind) => next.get(kind + suffix) ?? Infinity));
      // An end after a repetition is that of the repetition. A redirection, for one, ends without an event when the VM moves.
      if (!shownBy[code] && (next.get(code + suffix) ?? Infinity) < end) end = Infinity;
      if (end < Infinity || (shownBy[code] ?? isToDo)(event, status)) found.set(event, end);
    }
    next.set(event.kind, timeOf(event)).set(`${event.kind} ${subjectOf(event)}`, timeOf(event));
  }
  return found;
}

/**
 * Says whether an event is part of an incident that lasts. What people have done to other VMs is not, or the incident would hide it.
 * @param {API.Event} event
 * @param {Incident} incident
 * @param {number} lastAction the time of the latest action on the event's VM
 */
function belongsTo(event, incident, lastAction) {
  const subject = subjectOf(event);
  if (isAction(event)) return incident.affected.has(subject);
  if (incident.names.has(subject)) return true;
  const followsAction = lastAction >= incident.start;
  const mayBeConsequence = isWarning(event) || (incident.spreads && !followsAction);
  return mayBeConsequence && timeOf(event) <= incident.start + consequenceMs;
}

/**
 * Returns the incidents, and the events that belong to none, in the order in which they began.
 * @param {API.Event[]} events oldest first
 * @param {API.StatusResponse} status
 * @returns {(Incident | API.Event)[]}
 */
export function timeline(events, status) {
  const endOf = ends(events, status);
  /** @type {(Incident | API.Event)[]} */
  const entries = [];
  /** @type {Incident[]} */
  let open = [];
  /** @type {Map<string, number>} the time of the latest action, by VM */
  const actionTimes = new Map();
  for (const event of events) {
    const time = timeOf(event);
    if (isAction(event) && event.vm) actionTimes.set(event.vm, time);
    const lastAction = actionTimes.get(event.vm) ?? -Infinity;
    // A member leaves out the warning about a copy that was back within seconds, so its repair comes after the last known end.
    const isRepair = event.kind === "protected";
    /** @type {(incident: Incident, graceMs: number) => boolean} */
    const lasts = ({ start, end }, graceMs) => time <= (end === undefined ? start + consequenceMs : end + graceMs);
    open = open.filter((candidate) => lasts(candidate, consequenceMs));
    let incident = open.findLast(
      (candidate) => lasts(candidate, isRepair ? consequenceMs : 0) && belongsTo(event, candidate, lastAction),
    );
    if (!incident && isWarning(event)) {
      incident = { events: [], start: time, names: new Set(), affected: new Set(), spreads: false };
      open.push(incident);
      entries.push(incident);
    }
    if (!incident) {
      entries.push(event);
      continue;
    }
    incident.events.push(event);
    if (subjectOf(event)) incident.names.add(subjectOf(event));
    if (isWarning(event) && subjectOf(event)) incident.affected.add(subjectOf(event));
    if (isWarning(event) && !event.vm) incident.spreads = true;
    const end = isRepair && incident.end !== undefined ? time : endOf.get(event);
    if (end !== undefined) incident.end = Math.max(incident.end ?? end, end);
  }
  return entries;
}

/**
 * Says what an incident was, and what it did to the VMs.
 * @param {Incident} incident
 * @param {number} now
 */
export function summarize({ events, start, end }, now) {
  /** @type {(...kinds: string[]) => string[]} */
  const subjects = (...kinds) => [...new Set(events.filter((event) => kinds.includes(event.kind)).map(subjectOf))];
  /** @type {(vms: string[], one: string, many?: string) => string} */
  const say = (vms, one, many = one) =>
    vms.length === 0 ? "" : `${vms.length > 4 ? count(vms.length, "VM") : list(vms)} ${vms.length === 1 ? one : many}`;
  const ongoing = end === Infinity;
  const [silent, exposed, repaired] = [subjects("suspected"), subjects("exposed", "degraded"), subjects("protected")];
  const lostCopies = say(exposed, "was left with one copy", "were left with one copy");
  const allRepaired = !ongoing && exposed.every((vm) => repaired.includes(vm));
  const [first] = events;
  let title = first.kind === "exposed" ? lostCopies : first.text.replace(/\.( .*)?$/s, "");
  if (silent.length > 0) title = `${list(silent)} became unreachable`;
  const effects = [
    first.kind !== "no-quorum" && subjects("no-quorum").length > 0 && "This member lost quorum",
    say(subjects("promoted"), "moved without a reboot"),
    say(subjects("started"), "was booted", "were booted"),
    lostCopies &&
      title !== lostCopies &&
      lostCopies + (allRepaired ? `, and ${exposed.length > 1 ? "are" : "is"} redundant again` : ""),
  ];
  return {
    title,
    effects: effects.flatMap((effect) => (effect ? [`${effect}.`] : [])).join(" "),
    ongoing,
    critical: events.some((event) => event.weight === "CRITICAL"),
    duration: end === undefined ? "" : duration(Math.max(0, (ongoing ? now : end) - start)),
  };
}
