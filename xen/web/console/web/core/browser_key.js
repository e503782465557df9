// A browser sends the session's cookie to every port of a member. So the session also needs a key, which only this origin can read.

const storageName = "holdfast-browser-key";

// Where the browser stores nothing for sites, the session ends with the page.
const keyOfThisPage = crypto.randomUUID();

export function browserKey() {
  try {
    const key = localStorage.getItem(storageName) ?? keyOfThisPage;
    localStorage.setItem(storageName, key);
    return key;
  } catch {
    return keyOfThisPage;
  }
}

/** Returns the headers that every request needs. */
export const sessionHeaders = () => ({ "Holdfast-Browser-Key": browserKey() });
