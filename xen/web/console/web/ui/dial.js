// The dial for a guest's level: a radio group. Unlike native radio buttons, its arrow keys only move the focus, because choosing a
// level starts an action.

import { openDialog } from "../actions/dialog.js";
import { changeLevel } from "../actions/vm.js";
import { h } from "../core/dom.js";
import { isStale } from "../core/live.js";
import { levelLabel, levelMeaning, levels } from "../model/states.js";

/** @param {import("../model/guests.js").Guest} guest */
export function dial(guest) {
  const positions = levels.map((level) => {
    const checked = level === guest.level;
    const impossible = !checked && guest.unmanaged !== undefined && !guest.unmanaged.levels.includes(level);
    return h(
      "button",
      {
        role: "radio",
        "aria-checked": String(checked),
        "data-level": level,
        class: impossible && "impossible",
        title: impossible ? guest.unmanaged?.obstacle : levelMeaning[level],
        tabindex: checked ? 0 : -1,
        disabled: isStale(),
        onclick: () => checked || openDialog(changeLevel(guest, level)),
      },
      levelLabel(level),
    );
  });
  return h("div.dial", { role: "radiogroup", "aria-label": `Level of ${guest.name}`, onkeydown: moveFocus }, positions);
}

/** @param {KeyboardEvent & {currentTarget: HTMLElement}} event */
function moveFocus(event) {
  const buttons = [...event.currentTarget.querySelectorAll("button")];
  const at = buttons.findIndex((button) => button === document.activeElement);
  const target = { ArrowLeft: at - 1, ArrowUp: at - 1, ArrowRight: at + 1, ArrowDown: at + 1, Home: 0, End: -1 }[event.key];
  if (target === undefined || event.altKey || event.metaKey) return;
  event.preventDefault();
  buttons.at(target % buttons.length)?.focus();
}
