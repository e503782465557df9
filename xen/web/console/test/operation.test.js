import assert from "node:assert/strict";
import test from "node:test";
import { dryRun, dryRunAndHandOver, dryRunTwice, follow } from "../web/actions/operation.js";
import { changeSettings } from "../web/actions/settings.js";
import { live } from "../web/core/live.js";
import { onRedraw } from "../web/core/redraw.js";

globalThis.document = { hidden: false };

/** Answers calls in turn, and returns the list that collects their requests. */
function member(t, ...answers) {
  const requests = [];
  t.mock.method(globalThis, "fetch", async (_, { body }) => {
    requests.push(JSON.parse(body));
    if (answers.length === 0) throw new TypeError("no connection");
    return Response.json({ code: "", text: "", ...answers.shift() });
  });
  return requests;
}

test("an operation expects the revision of its dry run, and is asked for again under one ID", async (t) => {
  const requests = member(t, { state: "POSSIBLE" }, { state: "ACCEPTED" }, { state: "DONE" });
  live.pool = { status: { vms: [{ name: "db", revision: "7" }] } };
  const checked = await dryRun({ stop: { vm: "db" } }, "db");
  live.pool = { status: { vms: [{ name: "db", revision: "8" }] } };
  assert.deepEqual(requests, [{ stop: { vm: "db" }, dryRun: true }]);
  assert.equal((await checked.run()).phase, "done");
  assert.equal(requests[1].expect, "7");
  assert.ok(requests[1].orderId);
  assert.deepEqual(requests[2], requests[1]);
});

test("every kind of confirmation is for what its dry run has named", async (t) => {
  const identities = { "the member a": "first" };
  live.pool = { status: { vms: [] } };
  for (const check of [dryRun, dryRunTwice, (request) => dryRunAndHandOver(request, () => undefined, "")]) {
    const requests = member(t, { state: "POSSIBLE", identities }, { state: "REFUSED", identities: { "the member a": "second" } });
    const checked = await check({ leave: { member: "a" } });
    assert.equal((await checked.run()).phase, "refused");
    assert.deepEqual(requests[1].identities, identities);
  }
});

test("an operation is not sent again after a lost answer", async (t) => {
  const requests = member(t, { state: "POSSIBLE" });
  await assert.rejects(
    (await dryRun({ clear: {} })).run(),
    { code: "unavailable" },
  );
  assert.equal(requests.length, 2);
});

test("an operation that is pending without quorum has an unknown outcome", async (t) => {
  member(t, { state: "POSSIBLE" }, { state: "ACCEPTED", code: "NO_MAJORITY" });
  assert.equal((await (await dryRun({ clear: {} })).run()).phase, "unknown");
});

/** Stops the clocks at a time after the member's last answer. */
function silentFor(t, ms) {
  t.mock.method(Date, "now", () => 0);
  const now = ms && performance.now() + ms;
  t.mock.method(performance, "now", () => now);
}

test("only the record says how an operation has ended", async (t) => {
  silentFor(t, 0);
  member(t, { state: "POSSIBLE" }, { state: "DONE", operationId: "a-1" });
  const decided = await (await dryRun({ clear: {} })).run();
  assert.equal(decided.phase, "running");
  for (const [state, phase, follows] of [
    ["RUNNING", "running", "a-1"],
    ["NOT_KNOWN", "unknown", "a-1"],
    ["SUCCEEDED", "done"],
    ["REFUSED", "refused"],
    ["FAILED", "failed"],
    ["CANCELLED", "cancelled"],
  ]) {
    live.pool = { operations: [{ id: "a-2" }, { id: "a-1", state, text: "Text.", warning: "Warning." }], status: { vms: [] } };
    const now = follow(decided);
    assert.deepEqual([now.phase, now.follows, now.text, now.warning], [phase, follows, "Text.", "Warning."]);
  }
});

test("a page that is not current does not know the outcome", (t) => {
  silentFor(t, 60_000);
  live.pool = { operations: [{ id: "a-1", state: "RUNNING" }], status: { vms: [] } };
  const now = follow({ phase: "running", follows: "a-1" });
  assert.deepEqual([now.phase, now.follows], ["unknown", "a-1"]);
});

test("a record that the snapshot lacks is asked for", async (t) => {
  silentFor(t, 0);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  live.pool = { operations: [], status: { vms: [] } };
  const fetched = t.mock.method(globalThis, "fetch");
  for (const [id, response, phase] of [
    ["old", Response.json({ operation: { state: "FAILED" } }), "failed"],
    ["lost", Response.json({ code: "not_found" }, { status: 404 }), "unknown"],
  ]) {
    fetched.mock.mockImplementation(async () => response);
    const waiting = follow({ phase: "running", follows: id });
    assert.equal(waiting.phase, "running");
    await new Promise(onRedraw);
    assert.equal(follow(waiting).phase, phase);
  }
});

test("maintenance asks again if its impact has changed", async (t) => {
  const requests = member(t, { state: "POSSIBLE", impact: "Nothing." }, { state: "POSSIBLE", impact: "db reboots." });
  const again = await (await dryRunTwice({ maintain: { member: "a" } })).run();
  assert.deepEqual([again.phase, again.impact], ["ready", "db reboots."]);
  assert.ok(requests.every((request) => request.dryRun));
});

test("only changed settings are sent, and a secret stays unless it is replaced or removed", async (t) => {
  const keys = [{ name: "mail.to" }, { name: "mail.user" }, { name: "mail.password", type: "password" }];
  const action = changeSettings("Mail", keys, { "mail.to": "it@example.org", "mail.user": "plant", "mail.password": "(set)" });
  const unchanged = { "mail.to": "it@example.org", "mail.user": "plant", "mail.password": "" };
  const cases = [
    [{ "mail.user": "" }, { "mail.user": "default" }],
    [{ "mail.password": " new " }, { "mail.password": " new " }],
    [{ "remove mail.password": "on" }, { "mail.password": "default" }],
  ];
  for (const [typed, sent] of cases) {
    const requests = member(t, { state: "POSSIBLE" });
    await action.check({ ...unchanged, ...typed });
    assert.deepEqual(requests[0].settings.values, sent);
  }
  await assert.rejects(action.check(unchanged), /No field was changed/);
});
