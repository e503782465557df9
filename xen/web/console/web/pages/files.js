// The files in a snapshot or backup. A download goes on while other pages are shown.

import { call, fetchFile, messageOf } from "../core/api.js";
import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";
import { resource } from "../core/resource.js";
import { savedName } from "../model/files.js";
import { bytes, moment } from "../model/format.js";
import { filesHref } from "../ui/files.js";
import { card, download, empty, heading, loaded, none, notice, prose, table } from "../ui/parts.js";

/** @typedef {Record<string, string>} Source the fields of a FilesRequest that name a snapshot or backup */

/** @type {{name: string, received: number, running: boolean, error?: string, cancel: () => void} | undefined} the latest one in this tab */
let transfer;

/** When the page was last drawn for each query that is being loaded. @type {Map<string, number>} */
const wanted = new Map();

/**
 * @param {import("../core/live.js").Pool} pool
 * @param {string} query the fields of a FilesRequest
 * @returns {import("../ui/shell.js").Page}
 */
export function filesPage({ status }, query) {
  const { vm = "", snapshot = "", destination = "", backup = "", path = "", after = "" } = Object.fromEntries(new URLSearchParams(query));
  /** @type {Source} */
  const source = snapshot ? { vm, snapshot } : { vm, destination, backup };
  const listing = resource(`files ${query}`, 0, () => load(query, { ...source, path, after }));
  if (wanted.has(query)) wanted.set(query, Date.now());
  const snapshotName = status.vms.find(({ name }) => name === vm)?.snapshots.find(({ id }) => id === snapshot)?.name ?? snapshot;
  const title = `Files of ${vm}`;
  const content = loaded(
    { ...listing, error: listing.loading ? undefined : listing.data?.error, data: listing.data?.page },
    (page) => folder(source, path, page),
    "Loading… The first time takes about a minute.",
  );
  return {
    title,
    section: snapshot ? "guests" : "backups",
    content: [
      heading(title, snapshot ? `In the snapshot ${snapshotName}` : `In the backup ${backup} in ${destination}`),
      transfer && transferState(transfer),
      card("Files", null, breadcrumbs(source, path), content),
    ],
  };
}

/**
 * Asks until the host has opened the disks, or the page has been left for long. An error is returned as data, so that it is not retried
 * by itself: each attempt can cost the host a minute.
 * @param {string} query
 * @param {Source} request
 * @returns {Promise<{page?: API.FilesResponse, error?: string}>}
 */
async function load(query, request) {
  const patienceMs = 120_000; // a hidden tab may be drawn only once a minute
  wanted.set(query, Date.now());
  try {
    let page = await call("Files/List", request);
    while (page.waiting && Date.now() - (wanted.get(query) ?? 0) < patienceMs) page = await call("Files/List", { ...request, host: page.host });
    return page.waiting ? { error: "The host is still opening the disks." } : { page };
  } catch (error) {
    return { error: messageOf(error) };
  }
}

/**
 * @param {Source} source
 * @param {string} path
 */
function breadcrumbs(source, path) {
  const names = path.split("/").filter(Boolean);
  const links = names.map((name, i) => [" / ", h("a", { href: filesHref({ ...source, path: `/${names.slice(0, i + 1).join("/")}` }) }, name)]);
  return h("p", null, h("a", { href: filesHref(source) }, "File systems"), ...links);
}

/**
 * @param {Source} source
 * @param {string} path
 * @param {API.FilesResponse} page
 */
function folder(source, path, { entries, more, host, unverified, folder: isFolder }) {
  const rows = entries.map((entry) => row(source, isFolder ? `${path}/${entry.name}` : path, host, entry));
  return [
    unverified && notice("idle", "This backup is a tar file, so its checksum is not verified when single files are read."),
    rows.length > 0 ? table("Files", ["Name", "Size", "Modified", ""], rows) : empty("There is nothing in this folder"),
    more && h("p", null, h("a.button", { href: filesHref({ ...source, path, after: entries.at(-1)?.name ?? "" }) }, "Next page")),
  ];
}

/**
 * @param {Source} source
 * @param {string} path
 * @param {string} host that has the disks open
 * @param {API.FileEntry} entry
 */
function row(source, path, host, { name, kind, bytes: size, modified, detail }) {
  const isFolder = kind === "FOLDER" || kind === "FILE_SYSTEM";
  const note = kind === "LINK" ? `Link to ${detail}` : kind === "UNREADABLE" ? `Unreadable: ${detail}` : detail;
  const onclick = () => save({ ...source, path, host }, savedName(name, isFolder));
  const button = h("button.quiet", { "data-action": "download", disabled: transfer?.running, onclick }, isFolder ? "Download as tar" : "Download");
  return {
    key: name,
    attributes: { "data-file": name },
    cells: [
      [isFolder || kind === "LINK" ? h("a", { href: filesHref({ ...source, path }) }, name) : name, note && h("p.sub", null, note)],
      kind === "FILE" || kind === "FILE_SYSTEM" ? bytes(size) : none(),
      modified ? moment(modified) : none(),
      (isFolder || kind === "FILE") && button,
    ],
  };
}

/**
 * @param {Source} request
 * @param {string} name
 */
async function save(request, name) {
  const controller = new AbortController();
  /** @type {NonNullable<typeof transfer>} */
  const state = { name, received: 0, running: true, cancel: () => controller.abort() };
  transfer = state;
  redraw();
  try {
    download(name, await fetchFile(request, controller.signal, (count) => (state.received += count)));
  } catch (error) {
    state.error = controller.signal.aborted ? "You cancelled it." : messageOf(error);
  }
  state.running = false;
  redraw();
}

/** @param {NonNullable<typeof transfer>} state */
function transferState({ name, received, running, error, cancel }) {
  if (error) return notice("bad", `${name} was not saved. `, prose(error));
  if (!running) return notice("ok", `The browser saves ${name}.`);
  return notice("busy", h("p", null, `Fetching ${name}: ${bytes(received)} so far. Keep this tab open.`), h("button", { onclick: cancel }, "Cancel"));
}
