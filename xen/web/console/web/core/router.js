// Routes are in the URL's fragment, such as #/vm/db, so the server needs to know none of them.

/** Returns the parts of the current route: ["vm", "db"]. */
export function route() {
  const parts = location.hash.replace(/^#\/?/, "").split("/");
  try {
    return parts.map(decodeURIComponent);
  } catch {
    return parts; // a malformed escape names no page, VM or host
  }
}

/** @param {...string} parts */
export function href(...parts) {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}
