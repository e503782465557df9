// The card with the running and recent operations. They are the daemon's records, so it also has those of other users and programs.

import { actionButton } from "../actions/dialog.js";
import { cancelOperation, remedy } from "../actions/operation.js";
import { h } from "../core/dom.js";
import { moment } from "../model/format.js";
import { operationState } from "../model/states.js";
import { badge, card, copyable, notice, progress, prose, shortList } from "./parts.js";

const shownOperations = 3;

/**
 * Running operations come first, and are never folded away.
 * @param {API.Operation[]} operations the newest first
 */
export function operationsCard(operations) {
  const running = operations.filter(({ state }) => state === "RUNNING");
  const ended = operations.filter(({ state }) => state !== "RUNNING");
  const items = [...running, ...ended].map(item);
  return items.length > 0 && card("Operations", null, shortList("ul.operations", items, Math.max(running.length, shownOperations)));
}

/** @param {API.Operation} operation */
function item(operation) {
  const { id, state, action, author, started, text, warning, percent, cancellable } = operation;
  return h(
    "li",
    { key: id, "data-operation": operation.command, "data-state": state },
    h("div", null, badge(operationState(operation)), state === "RUNNING" && percent !== undefined && progress(action, percent)),
    h(
      "div",
      null,
      h("p", null, h("strong", null, prose(action)), h("span.muted", null, ` ${moment(started)}`, author && `, by ${author}`)),
      text && h("p", null, prose(text)),
      warning && notice("warn", h("p", null, prose(warning))),
      remedy(operation) && copyable(remedy(operation)),
    ),
    cancellable && actionButton(cancelOperation(operation), "Cancel", { class: "quiet" }),
  );
}
