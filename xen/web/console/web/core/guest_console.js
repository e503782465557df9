// Keeps the WebSocket of a guest's screen or serial console open while its page is shown. xen/api/README.md describes the protocol.

import { messageOf } from "./api.js";
import { browserKey } from "./browser_key.js";
import { isStale, live } from "./live.js";
import { redraw } from "./redraw.js";

/**
 * Shows a guest console in an element.
 * @typedef {object} Display
 * @property {(socket: WebSocket) => void} attach gets each new connection, after its greeting
 * @property {() => void} [dispose]
 */

const retryMs = 1000;
/** After a refusal that takes a person to remove, such as a missing device. */
const slowRetryMs = 5000;

export const guestConsole = {
  /** The guest's host while the console is connected, and otherwise empty. */
  host: "",
  /** Why it is not connected, if that is known. */
  problem: "",
};

let endPrevious = () => {};

/**
 * Connects, and reconnects, until the element leaves the document. There is one console at a time.
 * @param {HTMLElement} element
 * @param {string} path
 * @param {(element: HTMLElement) => Promise<Display>} load
 */
export async function keepConnected(element, path, load) {
  /** @type {WebSocket | undefined} */
  let socket;
  /** @type {Display | undefined} */
  let display;
  let ended = false;
  let due = 0;

  /** @param {Partial<typeof guestConsole>} state */
  const report = (state) => {
    if (!ended) Object.assign(guestConsole, state);
    redraw();
  };
  const disconnect = () => {
    socket?.close();
    socket = undefined; // a member that has failed never confirms
    report({ host: "" });
  };
  const connect = () => {
    const own = (socket = new WebSocket(`${location.origin.replace(/^http/, "ws")}${path}&browser-key=${browserKey()}`));
    own.binaryType = "arraybuffer";
    own.addEventListener("close", () => {
      if (socket !== own) return;
      due = Math.max(due, performance.now() + retryMs);
      disconnect();
    });
    own.onmessage = ({ data }) => {
      const { host = "", code = "", message = "" } = JSON.parse(data);
      if (code && code !== "unavailable") due = performance.now() + slowRetryMs;
      if (host) display?.attach(own);
      report({ host, problem: message });
    };
  };
  const end = () => {
    if (ended) return;
    ended = true;
    clearInterval(timer);
    socket?.close();
    display?.dispose?.();
  };
  const check = () => {
    const unreachable = isStale() && live.problem !== ""; // a page that was only busy is stale too
    if (!element.isConnected) end();
    else if (unreachable && socket) disconnect();
    else if (!isStale() && !socket && display && performance.now() >= due) connect();
  };

  endPrevious();
  endPrevious = end;
  const timer = setInterval(check, retryMs / 4);
  report({ host: "", problem: "" });
  try {
    display = await load(element);
    if (ended) display.dispose?.();
    else check();
  } catch (error) {
    report({ problem: `It could not be loaded: ${messageOf(error)}. Reload the page.` });
  }
}

/** Reports whether a display may take the focus, which it must not take from a control that is in use. */
export const focusIsFree = () => document.activeElement === document.body || document.activeElement?.id === "main";
