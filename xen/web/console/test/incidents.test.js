import assert from "node:assert/strict";
import test from "node:test";
import { summarize, timeline } from "../web/model/incidents.js";

const healthy = {
  majority: true,
  brokenRules: [],
  toDoItems: [],
  vms: [{ name: "db", state: "REDUNDANT" }],
  members: [{ name: "a", state: "WELL", links: [] }],
};

/** Each line has the second, "!" for a warning or "-", the kind, and the VM and member as VM@MEMBER. */
function events(...lines) {
  return lines.map((line, number) => {
    const [second, mark, kind, subject, author = ""] = line.split(" ");
    const [vm, member] = subject.split("@");
    const time = new Date(1000 * Number(second)).toISOString();
    return {
      number: String(number),
      time,
      weight: mark === "!" ? "WARNING" : "NORMAL",
      kind,
      vm,
      member,
      author,
      text: `${kind} happened. Do this.`,
    };
  });
}

const shape = (entries) => entries.map((entry) => entry.events?.map(({ kind }) => kind) ?? entry.kind);

const hostLoss = ["100 ! suspected @a", "101 - promoted db@b", "101 ! exposed db@b", "102 - started mail@b"];

test("the loss of a host is one incident, which lasts until its VMs are redundant", () => {
  const entries = timeline(
    events("0 - joined @a", ...hostLoss, "900 - order web@ it", "1900 - heard @a", "2200 - protected db@b", "2201 - level db@b"),
    healthy,
  );
  assert.deepEqual(shape(entries), [
    "joined",
    ["suspected", "promoted", "exposed", "started", "heard", "protected"],
    "order",
    "level",
  ]);
  assert.deepEqual(summarize(entries[1], 9e6), {
    title: "a became unreachable",
    effects: "db moved without a reboot. mail was booted. db was left with one copy, and is redundant again.",
    ongoing: false,
    critical: false,
    duration: "35 min",
  });
});

test("an incident lasts while the status shows its condition", () => {
  const status = { ...healthy, vms: [{ name: "db", state: "ONE_COPY" }] };
  const [incident] = timeline(events(...hostLoss, "200 - heard @a"), status);
  const { ongoing, duration, effects } = summarize(incident, 400_000);
  assert.deepEqual([ongoing, duration], [true, "5 min"]);
  assert.doesNotMatch(effects, /redundant again/);
});

test("an incident whose end is missing does not swallow later ones, and claims no duration", () => {
  const entries = timeline(events(...hostLoss, "5000 - level db@b", "6000 ! hung db@b"), healthy);
  assert.deepEqual(shape(entries), [["suspected", "promoted", "exposed", "started"], "level", ["hung"]]);
  assert.equal(summarize(entries[0], 9e6).duration, "");
  assert.equal(summarize(entries[2], 9e6).title, "hung happened");
});

test("a host that fails twice has two incidents, and only the second is ongoing", () => {
  const status = { ...healthy, members: [{ name: "a", state: "SILENT", links: [] }] };
  const entries = timeline(events("0 ! suspected @a", "5 - heard @a", "10 ! suspected @a"), status);
  assert.deepEqual(
    entries.map((entry) => summarize(entry, 20_000).ongoing),
    [false, true],
  );
});

test("a link that stays down does not take in the loss of another host", () => {
  const status = { ...healthy, members: [{ name: "a", state: "WELL", links: [{ up: false }] }] };
  const entries = timeline(events("0 ! link-down @a", "5000 ! suspected @c", "5100 - heard @c"), status);
  assert.deepEqual(shape(entries), [["link-down"], ["suspected", "heard"]]);
});

test("a repair right after the host's return belongs to the incident", () => {
  const entries = timeline(events("0 ! suspected @a", "1 - promoted db@b", "6 - heard @a", "9 - protected db@b"), healthy);
  assert.deepEqual(
    entries.map((entry) => summarize(entry, 0).duration),
    ["9 s"],
  );
});

test("many VMs are counted, not named", () => {
  const exposed = Array.from({ length: 200 }, (_, i) => `1 ! exposed vm${i}@b`);
  const [incident] = timeline(events("0 ! suspected @a", ...exposed), healthy);
  assert.equal(summarize(incident, 0).effects, "200 VMs were left with one copy.");
});

test("an alarm without a field in the status lasts while it is on the to-do list, and until it is cleared", () => {
  for (const kind of ["unmanaged-device", "stale-copy", "boot-failed"]) {
    const raised = `0 ! ${kind} db@a`;
    const endOf = (status, ...lines) => timeline(events(...lines), status)[0].end;
    const item = { code: kind.toUpperCase().replace("-", "_"), vm: "db", member: "a", text: "Any wording." };
    assert.equal(endOf({ ...healthy, toDoItems: [item] }, raised), Infinity);
    assert.equal(endOf({ ...healthy, toDoItems: [{ ...item, vm: "mail" }] }, raised), undefined);
    assert.equal(endOf(healthy, raised, `600 - ${kind}-cleared db@a`), 600_000);
    assert.equal(endOf(healthy, raised), undefined);
  }
});

test("a redirection that ended with a failover does not last until the next one ends", () => {
  const lines = ["0 ! redirected db@b", "5 - promoted db@b", "5000 - level db@b", "9000 ! redirected db@a", "9100 - direct db@b"];
  assert.deepEqual(shape(timeline(events(...lines), healthy)), [["redirected", "promoted"], "level", ["redirected", "direct"]]);
});

test("a failed backup does not take in what happens to another VM", () => {
  const lines = ["0 ! backup-not-stored k2@a", "5 - started pos@a", "6 - order pos@ it", "20 - order pos@ it", "21 - forgotten pos@"];
  const entries = timeline(events(...lines, "25 - order k2@ it"), healthy);
  assert.deepEqual(shape(entries), [["backup-not-stored", "order"], "started", "order", "order", "forgotten"]);
  assert.equal(summarize(entries[0], 0).effects, "");
});

test("the loss of a host does not take in actions on VMs that had no warning, or their effects", () => {
  const later = ["105 - order pos@ it", "106 - started pos@b", "110 - order mail@ it"];
  const entries = timeline(events("95 - order db@ it", ...hostLoss, ...later), healthy);
  assert.deepEqual(shape(entries), ["order", ["suspected", "promoted", "exposed", "started"], "order", "started", "order"]);
});

test("warnings about several VMs at once are one incident", () => {
  const entries = timeline(events("0 ! disk-fault db@a", "1 ! disk-fault mail@a"), healthy);
  assert.deepEqual(shape(entries), [["disk-fault", "disk-fault"]]);
});

test("pending updates begin no incident", () => {
  const entries = timeline(events("100 ! security-updates @a", "101 - promoted db@b"), healthy);
  assert.deepEqual(shape(entries), ["security-updates", "promoted"]);
});
