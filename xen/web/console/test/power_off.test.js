import assert from "node:assert/strict";
import test from "node:test";
import { powerOff } from "../web/actions/vm.js";
import { live } from "../web/core/live.js";
import { conflict } from "../web/model/activities.js";

globalThis.document = { hidden: false };

/** Returns the request with which the action checks whether a VM can be powered off. */
async function requestFor(t, vm) {
  let request;
  t.mock.method(globalThis, "fetch", async (_, { body }) => {
    request = JSON.parse(body);
    return Response.json({ state: "POSSIBLE", code: "", text: "" });
  });
  live.pool = { status: { vms: [vm] } };
  await powerOff(vm).check({});
  return request;
}

test("a VM that was stopped stays off", async (t) => {
  assert.deepEqual(await requestFor(t, { name: "db", state: "OFF" }), { stop: { vm: "db" }, shutdownSeconds: 0, dryRun: true });
});

test("a VM that shuts down for a move or a restart boots again", async (t) => {
  const reset = { reboot: { vm: "db", hard: true }, dryRun: true };
  assert.deepEqual(await requestFor(t, { name: "db", state: "REDUNDANT" }), reset);
  assert.deepEqual(await requestFor(t, { name: "db", state: "OFF", restarting: true }), reset);
});

test("the restart that waits for the guest does not rule it out", () => {
  const action = powerOff({ name: "db", state: "OFF", restarting: true });
  const activities = [{ vm: "db", text: "db is restarting", refuses: ["reboot"] }];
  assert.equal(conflict(activities, { ...action, command: action.form ?? action.command }), "");
});
