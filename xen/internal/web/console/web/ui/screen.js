// A guest's screen, drawn by noVNC.

import { focusIsFree } from "../core/guest_console.js";

/** @type {import("/third_party/novnc/core/rfb.js").default | undefined} */
let viewer;

const keysym = { shift: 0xffe1, enter: 0xff0d };

/**
 * @param {HTMLElement} element
 * @returns {Promise<import("../core/guest_console.js").Display>}
 */
export async function loadScreen(element) {
  const { default: RFB } = await import("/third_party/novnc/core/rfb.js");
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
 * Types a line as on a US keyboard. QEMU translates a character into its key, but does not press Shift for it.
 * @param {string} text of printable ASCII characters
 */
export function typeLine(text) {
  for (const character of text) {
    const shifted = /[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(character);
    if (shifted) viewer?.sendKey(keysym.shift, "ShiftLeft", true);
    viewer?.sendKey(character.charCodeAt(0), null);
    if (shifted) viewer?.sendKey(keysym.shift, "ShiftLeft", false);
  }
  viewer?.sendKey(keysym.enter, "Enter");
}
