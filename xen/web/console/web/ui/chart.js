// A line chart over time. Where nothing was measured, the line has a gap.

import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";
import { duration, shortClock } from "../model/format.js";
import { runs, timeTicks, valueTicks } from "../model/scale.js";
import { sized } from "./sized.js";

/** @typedef {import("../model/scale.js").Point} Point */
/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} meaning
 * @property {{name: string, points: Point[]}[]} series at most two
 * @property {(value: number) => string} [format] of its values; the default is for milliseconds
 * @property {number} [least] that its axis reaches, so that noise does not look like load
 * @property {number} [target]
 * @property {number} start
 * @property {number} end
 * @property {number} stepMs
 */

const height = 150;
const margin = { top: 10, right: 6, bottom: 22, left: 72 };

/** The time under the pointer, which all charts mark. @type {number | undefined} */
let pointedAt;

/** @param {Chart} data */
export function chart(data) {
  const { title, meaning, series, target, stepMs, format = duration } = data;
  const legend = series.map(({ name, points }, i) => {
    const point = nearest(points, pointedAt ?? data.end, pointedAt === undefined ? 2.5 * stepMs : stepMs);
    return h(
      "span",
      null,
      h("span.swatch", { class: `series${i}` }),
      name,
      h("strong", null, point ? format(point.value) : "–"),
    );
  });
  return h(
    "figure.chart",
    { key: title },
    h("figcaption", null, h("h3", null, title), h("p", null, meaning)),
    h(
      "p.legend",
      null,
      legend,
      target ? h("span", null, h("span.swatch.target"), "Target", h("strong", null, format(target))) : null,
    ),
    sized(`chart ${title}`, (width) => plot(data, width)),
  );
}

/**
 * @param {Point[]} points
 * @param {number} time
 * @param {number} withinMs
 */
function nearest(points, time, withinMs) {
  const distance = (/** @type {Point} */ point) => Math.abs(point.time - time);
  return points.filter((point) => distance(point) <= withinMs).sort((a, b) => distance(a) - distance(b))[0];
}

/**
 * The text alternative of a chart.
 * @param {Chart} data
 */
function describe({ title, series, target, start, end, stepMs, format = duration }) {
  const parts = series.map(({ name, points }) => {
    if (points.length === 0) return `${name}: not measured.`;
    const values = points.map(({ value }) => value);
    const gaps = runs(points, stepMs).length - 1;
    const range = `from ${format(Math.min(...values))} to ${format(Math.max(...values))}, last ${format(values[values.length - 1])}`;
    return `${name}: ${range}${gaps > 0 ? `, gaps: ${gaps}` : ""}.`;
  });
  return [`${title} over the last ${duration(end - start)}.`, ...parts, target ? `Target: ${format(target)}.` : ""]
    .join(" ")
    .trim();
}

/**
 * @param {Chart} data
 * @param {number} width
 */
function plot(data, width) {
  const { series, target = 0, least = 0, start, end, stepMs, format = duration } = data;
  const values = series.flatMap(({ points }) => points.map(({ value }) => value));
  const ticks = valueTicks(Math.max(1.05 * target, least, ...values));
  const [left, right, bottom] = [margin.left, width - margin.right, height - margin.bottom];
  const x = (/** @type {number} */ time) =>
    left + Math.max(0, Math.round(((time - start) / (end - start)) * (right - left) * 10) / 10);
  const y = (/** @type {number} */ value) =>
    bottom - Math.round((value / ticks[ticks.length - 1]) * (bottom - margin.top) * 10) / 10;
  const line = (/** @type {Point[]} */ run) => `M${run.map((point) => `${x(point.time)} ${y(point.value)}`).join("L")}h0`;
  const area = (/** @type {Point[]} */ run) => `${line(run)}V${bottom}H${x(run[0].time)}z`;
  const point = (/** @type {PointerEvent & {currentTarget: Element}} */ event) => {
    const share = (event.clientX - event.currentTarget.getBoundingClientRect().left - left) / (right - left);
    pointedAt = event.type === "pointermove" && share >= 0 && share <= 1 ? start + share * (end - start) : undefined;
    redraw();
  };
  return h(
    "svg.plot",
    { width, height, role: "img", "aria-label": describe(data), onpointermove: point, onpointerleave: point },
    ticks.map((tick) => [
      h("path.grid", { d: `M${left} ${Math.round(y(tick)) + 0.5}H${right}` }),
      values.length > 0 && h("text.end", { x: left - 8, y: y(tick) + 4 }, tick === 0 ? "0" : format(tick)),
    ]),
    timeTicks(start, end, (right - left) / 52).map(
      (time) => x(time) < right - 14 && h("text.middle", { x: x(time), y: height - 5 }, shortClock(time)),
    ),
    series.map(({ points }, i) => [
      i === 0 && h("path.area", { d: runs(points, stepMs).map(area).join("") }),
      h("path.line", { class: `series${i}`, d: runs(points, stepMs).map(line).join("") }),
    ]),
    target > 0 && values.length > 0 && h("path.line.target", { d: `M${left} ${y(target)}H${right}` }),
    pointedAt !== undefined && [
      h("path.cursor", { d: `M${x(pointedAt)} ${margin.top}V${bottom}` }),
      h("text.middle", { x: x(pointedAt), y: margin.top - 3 }, shortClock(pointedAt)),
    ],
    values.length === 0 && h("text.middle.blank", { x: (left + right) / 2, y: bottom / 2 }, "Nothing was measured in this time"),
  );
}
