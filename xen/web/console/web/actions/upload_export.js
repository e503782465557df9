// Uploads the files of an export. Several chunks are under way at once, so that a long round trip does not leave the link idle.

import { CallError } from "../core/api.js";
import { sessionHeaders } from "../core/browser_key.js";

const lanes = 4;
const largestChunk = 4 * 2 ** 20;
const smallestChunk = 64 * 1024;
/** Keeps the requests of all lanes below the member's limit for one user. */
const leastChunkMs = 120;
const retryMs = 2000;
const maxRetries = 120;

/** @typedef {{file: File, offset: number, end: number}} Chunk */

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * A member denies an admin while it has no quorum.
 * @param {unknown} error
 */
export const isPassing = (error) =>
  error instanceof CallError && ["unavailable", "resource_exhausted", "permission_denied"].includes(error.code);

/**
 * Returns when the member has all files.
 * @param {string} id of the upload
 * @param {File[]} files
 * @param {AbortSignal} signal
 * @param {(sentBytes: number) => void} onProgress gets the bytes before the first gap, which the member can read
 */
export async function sendFiles(id, files, signal, onProgress) {
  /** @type {Chunk[]} what is still to be sent, in order */
  const rest = files.filter(({ size }) => size > 0).map((file) => ({ file, offset: 0, end: file.size }));
  let chunkBytes = 4 * smallestChunk;
  /** @type {Set<Chunk>} */
  const underWay = new Set();
  const total = files.reduce((sum, { size }) => sum + size, 0);

  const position = (/** @type {Chunk} */ { file, offset }) =>
    files.slice(0, files.indexOf(file)).reduce((sum, { size }) => sum + size, offset);
  const take = () => {
    const chunk = { ...rest[0], end: Math.min(rest[0].end, rest[0].offset + chunkBytes) };
    rest[0].offset = chunk.end;
    if (rest[0].offset === rest[0].end) rest.shift();
    return chunk;
  };
  const lane = async () => {
    for (let retries = 0; rest.length > 0; ) {
      const chunk = take();
      const began = performance.now();
      try {
        underWay.add(chunk);
        await sendChunk(id, chunk, signal).finally(() => underWay.delete(chunk));
      } catch (error) {
        if (signal.aborted || !isPassing(error) || retries++ === maxRetries) throw error;
        rest.unshift(chunk);
        chunkBytes = Math.max(chunkBytes / 4, smallestChunk); // the member waits only 30 seconds for a chunk
        await sleep(retryMs);
        continue;
      }
      retries = 0;
      onProgress(Math.min(total, ...[...underWay, ...rest].map(position)));
      const tookMs = performance.now() - began;
      if (tookMs < retryMs) chunkBytes = Math.min(2 * chunkBytes, largestChunk);
      if (tookMs < leastChunkMs && !document.hidden) await sleep(leastChunkMs - tookMs); // a hidden tab's timers are far slower
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
}

/**
 * @param {string} id
 * @param {Chunk} chunk
 * @param {AbortSignal} signal
 */
async function sendChunk(id, { file, offset, end }, signal) {
  const body = await file
    .slice(offset, end)
    .arrayBuffer()
    .catch(() => Promise.reject(new Error(`${file.name} has changed, or cannot be read.`)));
  const query = new URLSearchParams({ id, file: file.name, offset: String(offset) });
  const options = { method: "POST", headers: sessionHeaders(), body, signal: AbortSignal.any([signal, AbortSignal.timeout(120_000)]) };
  const response = await fetch(`/v1/export?${query}`, options).catch(() => undefined);
  if (response?.status === 204) return;
  const failure = await response?.json().catch(() => undefined);
  throw new CallError(failure?.code ?? "unavailable", failure?.message ?? "The member does not answer.");
}
