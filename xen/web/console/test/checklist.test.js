import assert from "node:assert/strict";
import test from "node:test";
import { checklist } from "../web/model/checklist.js";

const host = { role: "host" };
const ready = { members: [host, host], vms: [{ state: "REDUNDANT" }] };

function openSteps(status, changes) {
  const checks = ["members", "witness", "links", "notifications", "backups", "qualification"];
  const findings = checks.map((check) => ({ check, severity: changes[check] ?? "PASSED" }));
  return Object.entries(checklist(status, findings)).flatMap(([name, { done }]) => (done ? [] : [name]));
}

test("a step is done only on evidence", () => {
  assert.deepEqual(openSteps(ready, { links: "ADVICE" }), []);
  assert.deepEqual(openSteps({ members: [host], vms: [] }, {}), ["members", "doctor", "vm"]);
  assert.deepEqual(openSteps(ready, { witness: "CRITICAL" }), ["members"]);
  assert.deepEqual(openSteps(ready, { links: "NOT_CHECKED" }), ["doctor"]);
  assert.deepEqual(openSteps(ready, { notifications: "NOT_CHECKED" }), ["alerts"]);
  assert.deepEqual(openSteps(ready, { backups: "NOT_APPLICABLE", qualification: "ADVICE" }), ["backups", "qualify"]);
});
