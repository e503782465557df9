import assert from "node:assert/strict";
import test from "node:test";
import * as goals from "../web/model/goals.js";

const db = { name: "db", level: "ha", runsOn: "b", otherCopy: "a", state: "REDUNDANT", note: "" };

/** A status with the VM db, and the host b in a state. */
const status = (changes, state = "MAINTENANCE", more = {}) => ({
  majority: true,
  toDo: [],
  vms: [{ ...db, ...changes }],
  members: [
    { name: "a", state: "WELL", version: "1" },
    { name: "b", state, version: "1" },
  ],
  ...more,
});

test("maintenance is done only when the host's VMs run elsewhere", () => {
  const goal = goals.evacuated("b");
  const moved = { runsOn: "a", otherCopy: "b", state: "ONE_COPY" };
  assert.deepEqual(goal(status({ state: "ONE_COPY" })), { phase: "running", text: "1 VM still on b: db. Do not switch b off." });
  assert.equal(goal(status({ state: "OFF", ending: true })).phase, "running");
  assert.equal(goal(status({ ...moved, state: "STARTING" })).phase, "running");
  assert.equal(goal(status(moved, "WELL")).phase, "running", "a status from before the operation");
  assert.equal(goal(status(moved, "MAINTENANCE", { majority: false })).phase, "running");
  assert.equal(goal(status(moved)).phase, "done");
  assert.equal(goal(status({ ...moved, state: "STARTING", level: "none" })).phase, "done", "it would not come back");
  assert.equal(goal(status({ ...moved, state: "NOT_KNOWN" })).phase, "running");
  assert.equal(goal(status({ ...moved, state: "NOT_KNOWN", runsOn: "c" })).phase, "done", "it is lost with another host");
});

test("a host has left only when it is no member, and says what holds it", () => {
  const why = "b cannot leave until db is started.";
  const progress = goals.gone("b")(status({}, "LEAVING", { toDo: ["other", why] }));
  assert.deepEqual(progress, { phase: "running", text: "b still has a copy of db. Do not switch it off.", warning: why });
  assert.equal(goals.gone("c")(status({})).phase, "done");
});

test("an action on a VM is done only when its effect shows", () => {
  for (const [goal, before, after] of [
    [goals.started("db"), { state: "NOT_KNOWN" }, { state: "ONE_COPY" }],
    [goals.stopped("db"), { state: "OFF", ending: true }, { state: "OFF" }],
    [goals.runsOn("db", "a"), { runsOn: "a", state: "STARTING" }, { runsOn: "a", state: "ONE_COPY" }],
    [goals.protectedAt("db", "ft"), { level: "ft", state: "UPGRADING" }, { level: "ft" }],
    [goals.copiedTo("db", "c"), { otherCopy: "c", state: "ONE_COPY" }, { otherCopy: "c" }],
    [goals.recoverable("db"), { recovery: { state: "FIRST_COPY" } }, { recovery: { state: "ON_TARGET" } }],
    [goals.failedBack("db"), { recovery: { failedOver: true } }, { recovery: { failedOver: false } }],
  ]) {
    assert.equal(goal(status(before)).phase, "running");
    assert.equal(goal(status(after)).phase, "done");
    assert.equal(goal(status(after, "WELL", { majority: false })).phase, "running");
  }
  assert.equal(goals.started("db")(status({ state: "OUT_OF_SERVICE" })).phase, "failed");
  assert.equal(goals.upgraded("b", "2")(status({})).phase, "running");
});
