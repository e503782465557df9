// Builds descriptions of elements, and patches the document to match them. An element that stays is never created again, so a live
// update keeps focus, selection, typed text and scroll positions. Text only ever becomes a text node: nothing is parsed as HTML.

/**
 * Attributes by name; false and undefined leave one out. Three kinds are special: "key" identifies an element among its siblings,
 * "onclick" and the like are listeners, and "mounted" is called once the element is in the document.
 * @typedef {Record<string, string | number | boolean | undefined | ((argument: any) => unknown)>} Attributes
 */
/** @typedef {{tag: string, attributes: Attributes, children: Child[]}} View */
/** @typedef {View | string | number | false | null | undefined | Children} Child */
/** @typedef {Child[]} Children */

const svgNamespace = "http://www.w3.org/2000/svg";

/** @type {WeakMap<Element, {attributes: Attributes, nodes: Map<string, Element | Text>}>} */
const rendered = new WeakMap();

/**
 * Describes an element. The tag may be followed by classes: "p.note.small".
 * @param {string} selector
 * @param {Attributes | null} [attributes]
 * @param {...Child} children
 * @returns {View}
 */
export function h(selector, attributes, ...children) {
  const [tag, ...classes] = selector.split(".");
  const className = [...classes, attributes?.class].filter(Boolean).join(" ");
  return { tag, attributes: { ...attributes, class: className || undefined }, children };
}

/**
 * Makes the children of an element match a description.
 * @param {Element} root
 * @param {...Child} children
 */
export function render(root, ...children) {
  const focused = document.activeElement;
  /** @type {(() => void)[]} */
  const mounted = [];
  patch(root, { tag: root.localName, attributes: {}, children }, mounted);
  // An element loses focus when it is moved among its siblings.
  if (focused instanceof HTMLElement && focused.isConnected && document.activeElement === document.body) {
    focused.focus({ preventScroll: true });
  }
  for (const call of mounted) call();
}

/**
 * Gives each child an identity: its key, or else its position. Absent children keep their positions, so that a condition does not
 * shift the siblings after it.
 * @param {Child[]} children
 * @param {string} path
 * @param {Map<string, View | string>} found
 */
function identify(children, path, found) {
  children.forEach((child, index) => {
    if (Array.isArray(child)) {
      identify(child, `${path}${index}.`, found);
    } else if (typeof child === "object" && child) {
      const { key } = child.attributes;
      const identity = `${path}${child.tag}=${key}`;
      found.set(key === undefined || found.has(identity) ? `${path}${index}${child.tag}` : identity, child);
    } else if (child || child === 0) {
      found.set(`${path}${index}`, String(child));
    }
  });
  return found;
}

/**
 * @param {Element} element
 * @param {View} view
 * @param {(() => void)[]} mounted
 */
function patch(element, view, mounted) {
  const before = rendered.get(element);
  if (!before) element.replaceChildren();
  const nodes = before?.nodes ?? new Map();
  patchAttributes(element, before?.attributes ?? {}, view.attributes);
  rendered.set(element, { attributes: view.attributes, nodes });

  const wanted = identify(view.children, "", new Map());
  for (const [identity, node] of nodes) {
    if (!wanted.has(identity)) {
      node.remove();
      nodes.delete(identity);
    }
  }
  let next = element.firstChild;
  for (const [identity, child] of wanted) {
    const node = nodes.get(identity) ?? create(element, child, mounted);
    nodes.set(identity, node);
    if (typeof child !== "string") patch(node, child, mounted);
    else if (node.data !== child) node.data = child;
    if (node === next) next = node.nextSibling;
    else element.insertBefore(node, next);
  }
}

/**
 * @param {Element} parent
 * @param {View | string} child
 * @param {(() => void)[]} mounted
 */
function create(parent, child, mounted) {
  if (typeof child === "string") return document.createTextNode(child);
  const isSVG = child.tag === "svg" || parent.namespaceURI === svgNamespace;
  const element = isSVG ? document.createElementNS(svgNamespace, child.tag) : document.createElement(child.tag);
  const hook = child.attributes.mounted;
  if (typeof hook === "function") mounted.push(() => hook(element));
  return element;
}

/**
 * @param {Element} element
 * @param {Attributes} before
 * @param {Attributes} after
 */
function patchAttributes(element, before, after) {
  for (const name in { ...before, ...after }) {
    const value = after[name];
    if (value === before[name] || name === "key" || name === "mounted") continue;
    if (name.startsWith("on")) Reflect.set(element, name, listener(value));
    else if (value === undefined || value === false) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
}

/**
 * Drops the result of a listener. The browser would cancel the event if that happened to be false.
 * @param {Attributes[string]} value
 */
const listener = (value) => (typeof value === "function" ? (/** @type {Event} */ event) => void value(event) : null);
