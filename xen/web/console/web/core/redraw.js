// Whoever changes state calls redraw. All changes of one task lead to one drawing of the whole page.

let draw = () => {};
let scheduled = false;

/** @param {() => void} drawPage */
export function onRedraw(drawPage) {
  draw = drawPage;
}

/** Uses no animation frame: a hidden tab gets none, and its title and icon must stay current. */
export function redraw() {
  if (scheduled) return;
  scheduled = true;
  queueMicrotask(() => {
    scheduled = false;
    draw();
  });
}
