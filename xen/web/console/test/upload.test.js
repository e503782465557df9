import assert from "node:assert/strict";
import test from "node:test";
import { explainAbsence } from "../web/actions/upload.js";

const discarded = (name) => ({ kind: "upload-discarded", text: `The upload of ${name} was discarded, because it was damaged.` });
const deleted = { kind: "order", text: "root deleted the ISO image debian.iso." };

test("an image that somebody has deleted is no error", () => {
  assert.deepEqual(explainAbsence("debian.iso", [discarded("old debian.iso"), deleted]), {
    tone: "idle",
    text: "debian.iso is no longer in the pool.",
  });
});

test("an upload that the pool has discarded is an error, with its reason", () => {
  const event = discarded("debian.iso");
  assert.deepEqual(explainAbsence("debian.iso", [event]), { tone: "bad", text: event.text });
});
