// The charts of a VM's load, of what protection costs it, and of the age of its recovery copy.

import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { every, resource } from "../core/resource.js";
import { list } from "../model/format.js";
import { chart } from "./chart.js";
import { card, loaded, notice, prose, segments } from "./parts.js";

const leastSteps = 30;

/** @type {API.HistoryRequest_Range} */
let range = "HOUR";

/** @param {number} value */
const percent = (value) => `${Math.round(value)} %`;

/**
 * Its units are decimal, so that the ticks of an axis are round.
 * @param {number} value
 */
function byteRate(value) {
  const units = ["B/s", "kB/s", "MB/s", "GB/s"];
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit++) value /= 1000;
  return `${Number(value.toPrecision(3))} ${units[unit]}`;
}

/** @param {API.VM} vm */
export function vmCharts(vm) {
  const history = resource(`history ${range} ${vm.name}`, every(5), () => call("Watch/History", { vm: vm.name, range }));
  return card(
    "Performance",
    segments(
      "Range",
      [
        ["HOUR", "Hour"],
        ["DAY", "Day"],
      ],
      range,
      (choice) => (range = choice),
    ),
    vm.cost?.advice && notice("idle", prose(vm.cost.advice)),
    loaded(history, (data) => charts(vm, data)),
  );
}

/**
 * @param {API.VM} vm
 * @param {API.HistoryResponse} history
 */
function charts(vm, { start = "", end = "", stepSeconds, points, missing }) {
  // A short history fills the chart.
  const first = Math.min(Date.parse(points[0]?.time ?? start), Date.parse(end) - leastSteps * 1000 * stepSeconds);
  const axis = { start: Math.max(Date.parse(start), first), end: Date.parse(end), stepMs: 1000 * stepSeconds };
  /** @type {(name: string, valueOf: (point: API.HistoryPoint) => number | undefined) => import("./chart.js").Chart["series"][0]} */
  const series = (name, valueOf) => ({
    name,
    points: points.flatMap((point) => {
      const value = valueOf(point);
      return value === undefined ? [] : [{ time: Date.parse(point.time ?? ""), value }];
    }),
  });
  const pause = series("Median", (point) => point.pauseMs?.mean);
  const latency = [
    series("Median", (point) => point.addedLatencyP50Ms?.mean),
    series("99th percentile", (point) => point.addedLatencyP99Ms?.max),
  ];
  const age = series("Age", (point) => point.recoveryAgeMs?.max);
  const hasCost = vm.level === "ft" || pause.points.length > 0;
  const hasRecovery = vm.recovery !== undefined || age.points.length > 0;
  const cpu = [series("Load", (point) => point.cpuPercent?.mean)];
  const disk = [
    series("Read", (point) => point.diskReadBytesPerSecond?.mean),
    series("Written", (point) => point.diskWrittenBytesPerSecond?.mean),
  ];
  const network = [
    series("Received", (point) => point.networkReceivedBytesPerSecond?.mean),
    series("Sent", (point) => point.networkSentBytesPerSecond?.mean),
  ];
  const traffic = { ...axis, format: byteRate, least: 1000 };
  return [
    chart({ ...axis, title: "CPU", meaning: "How busy its vCPUs are", series: cpu, format: percent, least: 100 }),
    chart({ ...traffic, title: "Disk", meaning: "All its disks, without replication", series: disk }),
    chart({ ...traffic, title: "Network", meaning: "All its NICs, without replication", series: network }),
    hasCost && [
      chart({ ...axis, title: "Pause", meaning: "How long a checkpoint stops the VM, which is a part of its cost", series: [pause] }),
      chart({
        ...axis,
        title: "Added latency",
        meaning: "How long replies wait for their checkpoint",
        series: latency,
        target: vm.latencyTargetMs,
      }),
    ],
    hasRecovery &&
      chart({
        ...axis,
        title: "Recovery age",
        meaning: "The work that starting from the copy would lose",
        series: [age],
        target: vm.recovery?.targetMs,
      }),
    missing.length > 0 && h("p.muted", null, `The figures of ${list(missing)} are missing.`),
  ];
}
