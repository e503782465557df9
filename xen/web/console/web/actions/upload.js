// Uploads an ISO image. The pool recognizes a file by its name, size and checksum, so this page stores nothing to resume it.

import { CallError, call, messageOf } from "../core/api.js";
import { sessionHeaders } from "../core/browser_key.js";
import { poolTime } from "../core/live.js";
import { redraw } from "../core/redraw.js";

const headBytes = 34 * 1024;
const largestChunk = 4 * 2 ** 20;
const smallestChunk = 64 * 1024;
/** Keeps the requests below the member's limit for one user. */
const leastChunkMs = 40;
const retryMs = 2000;
const maxRetries = 30;

/**
 * @typedef {object} Upload
 * @property {string} name
 * @property {string} began by the pool's clock
 * @property {"reading" | "sending" | "retrying" | "sent" | "failed"} phase
 * @property {number} percent of that phase
 * @property {string} [id] in the pool
 * @property {string} [error]
 */

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Returns the state of a new upload, which changes as that goes on.
 * @param {File} file
 */
export function startUpload(file) {
  /** @type {Upload} */
  const upload = { name: file.name, began: new Date(poolTime()).toISOString(), phase: "reading", percent: 0 };
  const show = (/** @type {Partial<Upload>} */ change) => {
    Object.assign(upload, change);
    redraw();
  };
  transfer(file, show).then(
    () => show({ phase: "sent" }),
    (error) => show({ phase: "failed", error: messageOf(error) }),
  );
  return upload;
}

/**
 * Says why the pool lacks an image that was sent. That is an error only if the pool has discarded it; somebody may have deleted it.
 * @param {string} name
 * @param {API.Event[]} events since the upload began
 * @returns {{tone: "bad" | "idle", text: string}}
 */
export function explainAbsence(name, events) {
  const discarded = events.findLast(({ kind, text }) => kind === "upload-discarded" && text.includes(` of ${name} `));
  return discarded ? { tone: "bad", text: discarded.text } : { tone: "idle", text: `${name} is no longer in the pool.` };
}

/**
 * @param {File} file
 * @param {(change: Partial<Upload>) => void} show
 */
async function transfer(file, show) {
  const read = async (/** @type {number} */ offset, /** @type {number} */ length) =>
    new Uint8Array(await file.slice(offset, offset + length).arrayBuffer());
  const percentAt = (/** @type {number} */ offset) => Math.floor((100 * offset) / file.size);

  const request = { name: file.name, bytes: String(file.size), head: btoa(String.fromCharCode(...(await read(0, headBytes)))), crc32: 0 };
  await call("Discs/Begin", { ...request, dryRun: true }); // a refusal comes before the whole file is read
  for (let offset = 0; offset < file.size; offset += largestChunk) {
    show({ percent: percentAt(offset) });
    request.crc32 = updateCRC32(request.crc32, await read(offset, largestChunk));
  }

  let chunkBytes = largestChunk;
  for (let retries = 0; ; retries++) {
    try {
      const begun = await call("Discs/Begin", request);
      show({ id: begun.id });
      for (let offset = Number(begun.offset); offset < file.size; ) {
        show({ phase: "sending", percent: percentAt(offset) });
        const began = performance.now();
        offset = await sendChunk(begun.id, offset, await read(offset, chunkBytes));
        retries = 0;
        const tookMs = performance.now() - began;
        if (tookMs < retryMs) chunkBytes = Math.min(2 * chunkBytes, largestChunk);
        if (tookMs < leastChunkMs && !document.hidden) await sleep(leastChunkMs - tookMs); // a hidden tab's timers are far slower
      }
      return;
    } catch (error) {
      const passing = error instanceof CallError && ["unavailable", "resource_exhausted"].includes(error.code);
      if (!passing || retries === maxRetries) throw error;
      chunkBytes = Math.max(chunkBytes / 4, smallestChunk); // the member waits only 30 seconds for a chunk
      show({ phase: "retrying" });
      await sleep(retryMs);
    }
  }
}

/**
 * Returns the offset of the next chunk.
 * @param {string} id
 * @param {number} offset
 * @param {BodyInit} body
 */
async function sendChunk(id, offset, body) {
  const options = { method: "POST", headers: sessionHeaders(), body, signal: AbortSignal.timeout(120_000) };
  const response = await fetch(`/v1/disc?id=${id}&offset=${offset}`, options).catch(() => undefined);
  const next = response?.headers.get("Holdfast-Offset");
  if (next) return Number(next);
  const failure = await response?.json().catch(() => undefined);
  throw new CallError(failure?.code ?? "unavailable", failure?.message ?? "The member does not answer.");
}

const crcTable = Int32Array.from({ length: 256 }, (_, remainder) => {
  for (let bit = 0; bit < 8; bit++) remainder = (remainder >>> 1) ^ (remainder & 1 ? 0xedb88320 : 0);
  return remainder;
});

/**
 * Continues a CRC-32 with the IEEE polynomial.
 * @param {number} crc
 * @param {Uint8Array} data
 */
function updateCRC32(crc, data) {
  let remainder = ~crc;
  for (let i = 0; i < data.length; i++) remainder = crcTable[(remainder ^ data[i]) & 0xff] ^ (remainder >>> 8);
  return ~remainder >>> 0;
}
