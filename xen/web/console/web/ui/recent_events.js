// The card with the latest events about one VM or member.

import { h } from "../core/dom.js";
import { eventHistory } from "../core/events.js";
import { href } from "../core/router.js";
import { showEventsAbout } from "../pages/events.js";
import { eventList } from "./event_list.js";
import { card, empty, loaded } from "./parts.js";

const shownEvents = 8;

/** @param {string} about */
export function recentEvents(about) {
  const history = eventHistory(`about ${about}`, { about });
  return card(
    "Events",
    h("a", { href: href("events"), onclick: () => showEventsAbout(about) }, "All events"),
    loaded(history, (events) => (events.length > 0 ? eventList(events.slice(-shownEvents)) : empty("No events yet"))),
  );
}
