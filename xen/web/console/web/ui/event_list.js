// Events, one to a line.

import { h } from "../core/dom.js";
import { clock, date } from "../model/format.js";
import { eventState } from "../model/states.js";
import { sign } from "./icons.js";
import { withCommand } from "./parts.js";

/**
 * @param {API.Event} event
 * @param {string | number} reference a time on the day that goes without saying
 */
export function eventLine(event, reference) {
  const state = eventState(event);
  const otherDay = date(event.time) !== date(reference) && h("span", null, date(event.time).replace(/ \d+$/, ""));
  return h(
    "li.event",
    { key: event.number, "data-kind": event.kind },
    h("time", { datetime: event.time }, clock(event.time), otherDay),
    h("span.marker", null, state ? [sign(state.tone), h("span.hidden", null, `${state.word}: `)] : h("span.dot")),
    h("p", null, event.author ? authored(event) : withCommand(event.text)),
  );
}

/** @param {API.Event} event */
function authored({ author, text }) {
  const name = h("span.author", null, author);
  return text.startsWith(`${author} `) ? [name, text.slice(author.length)] : [name, " ", text];
}

/** @param {API.Event[]} events oldest first; they are shown newest first */
export function eventList(events) {
  return h(
    "ol.events",
    null,
    events.toReversed().map((event) => eventLine(event, Date.now())),
  );
}
