import assert from "node:assert/strict";
import test from "node:test";
import { lineProblem, sendLine } from "../web/ui/screen.js";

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

test("a text that cannot be typed as it is has a problem", () => {
  for (const text of ["", " ls ~ ", "x".repeat(2000)]) assert.equal(lineProblem(text), "");
  assert.match(lineProblem("cd /srv\nrm -r old"), /several lines/);
  assert.match(lineProblem("x".repeat(2001)), /2001 characters/);
  assert.match(lineProblem("a\tb"), /"\\t"/);
  assert.match(lineProblem("rm –r"), /"–"/);
});
