// Data that a page loads besides the live snapshot. A page asks for it each time it is drawn; what no page asks for is dropped.

import { messageOf } from "./api.js";
import { redraw } from "./redraw.js";

/**
 * @template T
 * @typedef {{data?: T, error?: string, loading: boolean, reload: () => void}} Resource
 */
/** @typedef {Resource<any> & {version?: unknown, used: boolean, busy: boolean}} Entry */

/** The least time between two loads of one resource, however often its version changes. */
const pauseMs = 500;
const retryMs = 3000;

/** @type {Map<string, Entry>} */
const entries = new Map();

/**
 * Returns what is known of a resource, and loads it if its version has changed. Meanwhile it keeps the earlier data.
 * @template T
 * @param {string} key
 * @param {string | number} version
 * @param {() => Promise<T>} load
 * @returns {Resource<T>}
 */
export function resource(key, version, load) {
  /** @type {Entry} */
  const entry = entries.get(key) ?? {
    loading: false,
    used: true,
    busy: false,
    reload() {
      entry.version = undefined;
      redraw();
    },
  };
  entries.set(key, entry);
  entry.used = true;
  if (entry.version !== version && !entry.busy) {
    entry.version = version;
    fill(entry, load);
  }
  return entry;
}

/**
 * @param {Entry} entry
 * @param {() => Promise<unknown>} load
 */
async function fill(entry, load) {
  entry.loading = entry.busy = true;
  try {
    Object.assign(entry, { data: await load(), error: undefined });
  } catch (error) {
    Object.assign(entry, { data: undefined, error: messageOf(error) }); // earlier data would pass for current
  }
  entry.loading = false;
  redraw();
  setTimeout(() => {
    entry.busy = false;
    redraw();
  }, pauseMs);
  if (entry.error) setTimeout(() => entry.error && entry.reload(), retryMs);
}

/** Is called after each drawing. */
export function dropUnusedResources() {
  for (const [key, entry] of entries) {
    if (!entry.used) entries.delete(key);
    entry.used = false;
  }
}

/**
 * Returns a version that changes periodically.
 * @param {number} seconds
 */
export function every(seconds) {
  return Math.floor(Date.now() / 1000 / seconds);
}
