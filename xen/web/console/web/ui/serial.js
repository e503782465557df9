// A guest's serial console, drawn by xterm.js.

import { focusIsFree } from "../core/guest_console.js";

/**
 * @param {HTMLElement} element
 * @returns {Promise<import("../core/guest_console.js").Display>}
 */
export async function loadSerial(element) {
  const [{ Terminal }] = await Promise.all([import("/third_party/xterm/xterm.mjs"), loadStyleSheet("/third_party/xterm/xterm.css")]);
  if (!element.isConnected) return { attach() {} };
  const restore = avoidInlineStyle();
  const fontFamily = getComputedStyle(element).getPropertyValue("--mono");
  // A serial line cannot tell the guest a size, so it has the one that guests assume.
  const terminal = new Terminal({ cols: 80, rows: 25, fontFamily, fontSize: 15, scrollback: 10_000 });
  terminal.open(element);
  if (focusIsFree()) terminal.focus();

  /** @type {WebSocket | undefined} */
  let current;
  terminal.onData((text) => current?.readyState === WebSocket.OPEN && current.send(new TextEncoder().encode(text)));
  return {
    attach(socket) {
      current = socket;
      socket.onmessage = ({ data }) => terminal.write(new Uint8Array(data));
    },
    dispose() {
      terminal.dispose();
      restore();
    },
  };
}

/** @param {string} href */
function loadStyleSheet(href) {
  if (document.querySelector(`link[href="${href}"]`)) return undefined;
  return new Promise((onload, onerror) => {
    document.head.append(Object.assign(document.createElement("link"), { rel: "stylesheet", href, onload, onerror }));
  });
}

/**
 * xterm.js creates style elements, and sets the attribute style of spans. The content security policy forbids both, so until the
 * returned function is called, they go through the CSS object model instead. The library's option documentOverride misses one of them.
 */
function avoidInlineStyle() {
  const create = document.createElement.bind(document);
  /** @param {string} tag */
  const createElement = (tag) => {
    const element = create(tag === "style" ? "template" : tag);
    if (tag === "style") {
      const sheet = new CSSStyleSheet();
      document.adoptedStyleSheets.push(sheet);
      Object.defineProperty(element, "textContent", { set: (rules) => sheet.replaceSync(rules) });
    } else if (tag === "span") {
      element.setAttribute = (name, value) => {
        if (name === "style") element.style.cssText = value;
        else HTMLElement.prototype.setAttribute.call(element, name, value);
      };
    }
    return element;
  };
  Reflect.set(document, "createElement", createElement);
  return () => {
    Reflect.deleteProperty(document, "createElement");
    document.adoptedStyleSheets = [];
  };
}
