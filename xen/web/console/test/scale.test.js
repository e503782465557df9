import assert from "node:assert/strict";
import test from "node:test";
import { runs, timeTicks, valueTicks } from "../web/model/scale.js";

test("the value axis begins at 0, is round, and covers the largest value", () => {
  assert.deepEqual(valueTicks(23), [0, 10, 20, 30]);
  assert.deepEqual(valueTicks(0.7), [0, 0.2, 0.4, 0.6, 0.8]);
  for (let max = 0.013; max < 1e8; max *= 1.37) {
    const ticks = valueTicks(max);
    assert.ok(ticks.at(-1) >= max && ticks.length >= 3 && ticks.length <= 5, `${max}: ${ticks}`);
  }
  assert.ok(valueTicks(0).at(-1) > 0);
});

test("the time axis has round local times", () => {
  const at = (hour, minute) => new Date(2026, 0, 15, hour, minute).getTime();
  assert.deepEqual(timeTicks(at(9, 7), at(10, 7), 4), [at(9, 15), at(9, 30), at(9, 45), at(10, 0)]);
});

test("a step without a point breaks the line", () => {
  const points = [0, 10, 30, 50, 60].map((time) => ({ time, value: 1 }));
  assert.deepEqual(
    runs(points, 10).map((run) => run.map(({ time }) => time)),
    [[0, 10], [30], [50, 60]],
  );
});
