// How much of a host's memory is used or reserved for failovers.

import { h } from "../core/dom.js";
import { bytes } from "../model/format.js";

/** @param {API.Member} host */
export function memoryBar({ name, committedBytes, capacityBytes }) {
  if (Number(capacityBytes) === 0) return undefined;
  return h(
    "span.progress.neutral",
    null,
    h("progress", { max: capacityBytes, value: committedBytes, "aria-label": `Memory of ${name} that is used or reserved` }),
    `${bytes(committedBytes)} of ${bytes(capacityBytes)}`,
  );
}
