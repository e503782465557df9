// Chooses the rows of the pool's picture. A small pool has one for each guest. In a large one, guests that are alike share a row.

import { byName } from "./format.js";
import { needsAttention } from "./guests.js";
import { recoveryState } from "./states.js";

/** @typedef {import("./guests.js").Guest} Guest */
/** @typedef {{key: string, guests: Guest[], percent: number | undefined}} Lane */

/**
 * @param {Guest[]} guests
 * @param {number} most the number of rows up to which each guest gets its own
 * @returns {Lane[]}
 */
export function lanes(guests, most) {
  /** @type {Map<string, Guest[]>} */
  const alike = new Map();
  for (const guest of guests.toSorted((a, b) => byName(a.name, b.name))) {
    const { vm, host, state, name } = guest;
    const likeness = [
      host,
      guest.level !== "none" && vm?.otherCopy,
      state.word,
      vm?.recoveryCopy,
      vm?.recovery && recoveryState(vm.recovery).word,
    ];
    const key = JSON.stringify(guests.length > most ? likeness : [name, vm ? "" : host]);
    alike.set(key, [...(alike.get(key) ?? []), guest]);
  }
  const found = [...alike].map(([key, members]) => ({ key, guests: members, percent: progress(members) }));
  // Single guests keep their rows when their state changes, so that a failover is easy to follow.
  const rank = (/** @type {Lane} */ { guests: [first] }) =>
    guests.length > most && needsAttention(first) ? 0 : first.vm ? 1 : 2;
  return found.sort((a, b) => rank(a) - rank(b));
}

/**
 * Returns the mean progress of a row's resyncs. One that has not begun counts as 0.
 * @param {Guest[]} guests
 */
function progress(guests) {
  if (guests.every(({ vm }) => vm?.copiedPercent === undefined)) return undefined;
  return Math.floor(guests.reduce((sum, { vm }) => sum + (vm?.copiedPercent ?? 0), 0) / guests.length);
}
