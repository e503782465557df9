// The names of guests' files, which the API has escaped.

/**
 * Returns the name under which a download is saved. It names no folder, and no hidden file.
 * @param {string} name
 * @param {boolean} isFolder
 */
export function savedName(name, isFolder) {
  const plain = name.replace(/\\x[0-9a-f]{2}|\\\\|[\\/:*?"<>|]|^\./g, "_");
  return isFolder ? `${plain}.tar` : plain;
}
