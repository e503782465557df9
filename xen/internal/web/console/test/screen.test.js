import assert from "node:assert/strict";
import test from "node:test";
import { sendLine } from "../web/ui/screen.js";

test("a long line is typed no faster than QEMU passes keys on", async (t) => {
  let elapsedMs = 0;
  let events = 0;
  t.mock.method(globalThis, "setTimeout", (resume, ms) => resume((elapsedMs += ms)));
  const sendKey = (_keysym, _code, down) => {
    events += down === undefined ? 2 : 1;
    assert.ok(events - elapsedMs / 10 <= 4, "more than one character is queued");
  };
  await sendLine({ sendKey }, "A".repeat(200));
  assert.equal(events, 4 * 200 + 2);
});
