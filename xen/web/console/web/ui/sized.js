// Graphics are laid out in real pixels, so that their text has the same size on every screen.

import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";

/** @type {Map<string, number>} */
const widths = new Map();

/**
 * Returns a box whose content depends on its width.
 * @param {string} key is the same for boxes of the same width
 * @param {(width: number) => import("../core/dom.js").Child} content
 */
export function sized(key, content) {
  const mounted = (/** @type {HTMLElement} */ box) => {
    const measure = () => {
      if (!box.isConnected) observer.disconnect();
      else if (widths.get(key) !== box.clientWidth) {
        widths.set(key, box.clientWidth);
        redraw();
      }
    };
    // Drawing changes the box's height, which an observer must not do in its own callback.
    const observer = new ResizeObserver(() => setTimeout(measure));
    observer.observe(box);
    measure();
  };
  const width = widths.get(key);
  return h("div.sized", { key, mounted }, width ? content(width) : null);
}

const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));

/**
 * @param {string} text
 * @param {number} size of the font, in pixels
 */
export function textWidth(text, size) {
  ruler.font = `600 ${size}px ${getComputedStyle(document.body).fontFamily}`;
  return ruler.measureText(text).width;
}

/**
 * Shortens a text in the middle until it fits. Names often differ only at their ends.
 * @param {string} text
 * @param {number} width
 * @param {number} size of the font, in pixels
 */
export function fitted(text, width, size) {
  const letters = [...text];
  let result = text;
  for (let kept = Math.min(letters.length - 1, 60); kept > 2 && textWidth(result, size) > width; kept--) {
    result = `${letters.slice(0, Math.ceil(kept / 2)).join("")}…${letters.slice(-Math.floor(kept / 2)).join("")}`;
  }
  return result;
}
