import assert from "node:assert/strict";
import test from "node:test";
import { cancelOperation } from "../web/actions/operation.js";
import { removePassword, removeTOTP, setPassword, setUpTOTP } from "../web/actions/passwords.js";
import { createLink, removeUser } from "../web/actions/settings.js";
import { access } from "../web/core/session.js";

globalThis.document = { hidden: false };

/** Gives every call the same answer, and returns the list that collects the calls other than those for a secret or the users. */
function member(t, answer, status = 200) {
  const calls = [];
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(globalThis, "fetch", async (route, { body }) => {
    if (/NewTOTP|ListUsers/.test(route)) return Response.json({ users: [] });
    calls.push({ route, ...JSON.parse(body) });
    return Response.json(answer, { status });
  });
  return calls;
}

const typed = { name: "anna", role: "viewer", password: "first password", repeated: "first password", code: "123456" };
const actions = [createLink(), removeUser("anna"), setPassword(), removePassword("anna"), removeTOTP("anna"), setUpTOTP("anna")];

for (const action of actions) {
  test(`the check of ${action.id} is the dry run of its call`, async (t) => {
    const calls = member(t, { unreached: [], expires: "2027-01-01T00:00:00Z" });
    await (await action.check(typed)).run();
    assert.equal(calls.length, 2);
    assert.equal(calls[1].dryRun, undefined);
    assert.deepEqual(calls[0], { ...calls[1], dryRun: true });
  });

  test(`the check of ${action.id} reports a refusal`, async (t) => {
    member(t, { code: "invalid_argument", message: "Not like this." }, 400);
    await assert.rejects(action.check(typed), { message: "Not like this." });
  });
}

test("the removal of a user names the identity that its check has found", async (t) => {
  const calls = member(t, { unreached: [], identity: "first" });
  await (await removeUser("anna").check()).run();
  assert.equal(calls[1].identity, "first");
});

test("who is about to remove their own user is warned", async (t) => {
  member(t, {});
  access.session = { user: "it" };
  t.after(() => (access.session = undefined));
  assert.match((await removeUser("it").check()).warning, /your own user/);
  assert.equal((await removeUser("anna").check()).warning, "");
});

test("the check of a cancellation asks whether that is still possible", async (t) => {
  const operation = { id: "a-1", state: "RUNNING", cancellable: true };
  member(t, { operation });
  const { check } = cancelOperation(operation);
  assert.equal((await check()).phase, "ready");
  operation.cancellable = false;
  await assert.rejects(check(), /can no longer be cancelled/);
  operation.state = "SUCCEEDED";
  await assert.rejects(check(), /no longer running/);
});
