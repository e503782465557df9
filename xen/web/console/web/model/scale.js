// The arithmetic of charts.

/** @typedef {{time: number, value: number}} Point */

/**
 * Returns the ticks of an axis from 0 to at least max, in three to five round steps.
 * @param {number} max
 */
export function valueTicks(max) {
  const rough = (max > 0 ? max : 1) / 4;
  const magnitude = 10 ** Math.floor(Math.log10(rough));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= rough) ?? 10);
  return Array.from({ length: Math.ceil((4 * rough) / step) + 1 }, (_, i) => Number((i * step).toPrecision(6)));
}

/**
 * Returns at most `most` round times between two, by the browser's time zone.
 * @param {number} start
 * @param {number} end
 * @param {number} most
 */
export function timeTicks(start, end, most) {
  const step =
    60_000 * ([1, 2, 5, 10, 15, 30, 60, 120, 180, 360].find((minutes) => (end - start) / (60_000 * minutes) <= most) ?? 720);
  const offset = 60_000 * new Date(start).getTimezoneOffset();
  const ticks = [];
  for (let time = Math.ceil((start - offset) / step) * step + offset; time < end; time += step) ticks.push(time);
  return ticks;
}

/**
 * Splits points where a step has none, so that no line suggests a value that was not measured.
 * @param {Point[]} points
 * @param {number} stepMs
 */
export function runs(points, stepMs) {
  /** @type {Point[][]} */
  const found = [];
  points.forEach((point, i) => {
    if (i === 0 || point.time - points[i - 1].time > 1.5 * stepMs) found.push([]);
    found[found.length - 1].push(point);
  });
  return found;
}
