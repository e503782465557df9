// Links to the files in a snapshot or backup.

import { h } from "../core/dom.js";
import { href } from "../core/router.js";
import { denial } from "../core/session.js";

/** @param {Record<string, string>} request the fields of a FilesRequest */
export const filesHref = (request) => href("files", new URLSearchParams(request).toString());

/** @param {Record<string, string>} source the fields of a FilesRequest that name it */
export function filesButton(source) {
  return !denial("admin") && h("a.button.quiet", { href: filesHref(source), "data-action": "files" }, "Files");
}
