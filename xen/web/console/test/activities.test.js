import assert from "node:assert/strict";
import test from "node:test";
import { conflict } from "../web/model/activities.js";

const activities = [
  { vm: "db", member: "a", text: "db is being restored on a", refuses: ["start", "drill"] },
  { vm: "", member: "b", text: "b is in maintenance", refuses: ["migrate"] },
  { vm: "", member: "", text: "the pool is being powered down", refuses: ["create_vm"] },
];

test("work on a VM rules out commands about that VM, and about its host", () => {
  assert.equal(conflict(activities, { command: "start", vm: "db" }), "Not now, because db is being restored on a.");
  assert.equal(conflict(activities, { command: "start", vm: "web", host: "a" }), "");
  assert.equal(conflict(activities, { command: "configure", vm: "db" }), "");
  assert.match(conflict(activities, { command: "drill", host: "a" }), /restored/);
  assert.equal(conflict(activities, { command: "drill", host: "b" }), "");
});

test("maintenance concerns its host, and a power-down everything", () => {
  assert.match(conflict(activities, { command: "migrate", vm: "web", host: "b" }), /maintenance/);
  assert.equal(conflict(activities, { command: "migrate", vm: "web", host: "a" }), "");
  assert.match(conflict(activities, { command: "create_vm" }), /powered down/);
});

test("a status without activities rules nothing out", () => {
  assert.equal(conflict(undefined, { command: "start", vm: "db" }), "");
});
