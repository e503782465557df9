// A guest's screen, drawn by noVNC.

import { focusIsFree } from "../core/guest_console.js";

/** @type {import("/third_party/novnc/core/rfb.js").default | undefined} */
let viewer;

const keysym = { shift: 0xffe1, enter: 0xff0d };

/** QEMU passes on one key event every 10 ms, and drops those that overflow its queue. A character takes up to four. */
const characterMs = 50;

/** A line of this length takes 100 seconds. */
const longestLine = 2000;

let typing = Promise.resolve();

/**
 * @param {HTMLElement} element
 * @returns {Promise<import("../core/guest_console.js").Display>}
 */
export async function loadScreen(element) {
  const { default: RFB } = await import("/third_party/novnc/core/rfb.js");
  // noVNC releases keys only when the whole window loses the focus, so Shift+Esc would leave Shift pressed in the guest.
  element.addEventListener("focusout", () => dispatchEvent(new Event("blur")));
  return {
    attach(socket) {
      element.replaceChildren(); // the previous viewer may still wait for a member that has failed
      viewer = Object.assign(new RFB(element, socket), { scaleViewport: true, background: "none" });
      if (focusIsFree()) viewer.focus({ preventScroll: true });
    },
  };
}

export const pressCtrlAltDel = () => viewer?.sendCtrlAltDel();

/**
 * Returns why a text cannot be typed exactly as it is, or "".
 * @param {string} text
 */
export function lineProblem(text) {
  if (text.includes("\n")) return "The text has several lines. Paste one line at a time.";
  if (text.length > longestLine) return `The line has ${text.length} characters, and the limit is ${longestLine}.`;
  const [other] = /[^ -~]/u.exec(text) ?? [];
  return other ? `The line contains ${JSON.stringify(other)}, which is not a printable ASCII character.` : "";
}

/** @param {string} text without a lineProblem */
export function typeLine(text) {
  const connection = viewer; // after a reconnection the guest may show something else, so it must not get the rest
  if (connection) typing = typing.then(() => sendLine(connection, text));
}

/**
 * Types a line as on a US keyboard. QEMU translates a character into its key, but does not press Shift for it.
 * @param {NonNullable<typeof viewer>} connection ignores keys once it has ended
 * @param {string} text
 */
export async function sendLine(connection, text) {
  for (const character of text) {
    const shifted = /[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(character);
    if (shifted) connection.sendKey(keysym.shift, "ShiftLeft", true);
    connection.sendKey(character.charCodeAt(0), null);
    if (shifted) connection.sendKey(keysym.shift, "ShiftLeft", false);
    await new Promise((resolve) => setTimeout(resolve, characterMs));
  }
  connection.sendKey(keysym.enter, "Enter");
}
