// Loads a part of the member's event history, and again after each new event.

import { call } from "./api.js";
import { live } from "./live.js";
import { resource } from "./resource.js";

/**
 * Returns the events by time, oldest first. The member has them in order of arrival, and another member's action may arrive late.
 * @param {string} key identifies the request
 * @param {{since?: string, about?: string}} request
 */
export function eventHistory(key, request) {
  return resource(`events ${key}`, live.cursor, async () => {
    const { events } = await call("Pool/Events", request);
    return events.sort((a, b) => Date.parse(a.time ?? "") - Date.parse(b.time ?? ""));
  });
}
