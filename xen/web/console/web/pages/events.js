// The timeline: incidents and other events, newest first.

import { h } from "../core/dom.js";
import { eventHistory } from "../core/events.js";
import { isTrusted, poolTime } from "../core/live.js";
import { redraw } from "../core/redraw.js";
import { clock, count, day } from "../model/format.js";
import { isAction, summarize, timeline, timeOf } from "../model/incidents.js";
import { eventLine } from "../ui/event_list.js";
import { icon, sign } from "../ui/icons.js";
import { download, empty, heading, loaded, searchBox, segments } from "../ui/parts.js";

/** @typedef {import("../model/incidents.js").Incident} Incident */
/** @typedef {Incident | API.Event} Entry */

const pageSize = 100;
const view = { search: "", show: "all", days: "7", limit: pageSize };

/** The incidents whose events are shown, by the number of their first. A closed one may have hundreds. @type {Set<string>} */
const expanded = new Set();

/** @param {string} name of a VM or member */
export function showEventsAbout(name) {
  Object.assign(view, { search: name, show: "all", days: "", limit: pageSize });
}

/** @param {import("../core/live.js").Pool} pool */
export function eventsPage({ status }) {
  const since = view.days ? new Date(poolTime() - Number(view.days) * 86_400_000).toISOString() : undefined;
  const history = eventHistory(`of ${view.days} days`, { since });
  const entries = select(timeline(history.data ?? [], status));
  const save = () => {
    const events = entries.flatMap(eventsOf).sort((a, b) => timeOf(a) - timeOf(b));
    download(`${status.pool || "holdfast"}-events.json`, JSON.stringify({ events }, null, 2));
  };
  return {
    title: "Events",
    section: "events",
    content: [
      heading(
        "Events",
        `What happened, as ${status.by} saw it.`,
        h("button", { "data-action": "download", disabled: entries.length === 0, onclick: save }, icon("download"), "Download"),
      ),
      h(
        "div.toolbar",
        null,
        searchBox("Search by name, author or text", view.search, (text) => (view.search = text)),
        segments(
          "Show",
          [
            ["all", "All"],
            ["incidents", "Incidents"],
            ["actions", "Actions"],
          ],
          view.show,
          (show) => (view.show = show),
        ),
        segments(
          "Range",
          [
            ["1", "Day"],
            ["7", "Week"],
            ["", "All time"],
          ],
          view.days,
          (days) => (view.days = days),
        ),
      ),
      loaded(history, () =>
        entries.length > 0 ? days(entries) : h("div.card", null, empty("No events", "Try a longer range, or another filter.")),
      ),
    ],
  };
}

/** @param {Entry} entry */
const eventsOf = (entry) => ("events" in entry ? entry.events : [entry]);

/** @param {Entry[]} entries */
function select(entries) {
  const words = view.search.toLowerCase().split(/\s+/).filter(Boolean);
  /** @param {API.Event} event */
  const matches = ({ vm, member, author, kind, text }) =>
    // A short word is a name, such as that of the host a. Every text has that letter.
    words.every(
      (word) =>
        [vm, member, author, kind].some((name) => name.toLowerCase() === word) ||
        (word.length > 2 && text.toLowerCase().includes(word)),
    );
  if (view.show === "actions")
    return entries
      .flatMap(eventsOf)
      .filter((event) => isAction(event) && matches(event))
      .sort((a, b) => timeOf(a) - timeOf(b));
  return entries.filter((entry) => (view.show === "all" || "events" in entry) && eventsOf(entry).some(matches));
}

/** @param {Entry[]} entries oldest first */
function days(entries) {
  /** @type {Map<string, import("../core/dom.js").View[]>} */
  const byDay = new Map();
  for (const entry of entries.slice(-view.limit).reverse()) {
    const start = timeOf(eventsOf(entry)[0]);
    const lines = byDay.get(day(start)) ?? [];
    lines.push("events" in entry ? incident(entry) : eventLine(entry, start));
    byDay.set(day(start), lines);
  }
  const more = () => {
    view.limit += pageSize;
    redraw();
  };
  return [
    [...byDay].map(([name, lines]) => h("section.day", { key: name }, h("h2", null, name), h("ol.events.card", null, lines))),
    entries.length > view.limit && h("p", null, h("button", { onclick: more }, "Show earlier events")),
  ];
}

/** @param {Incident} entry */
function incident(entry) {
  const { title, effects, ongoing, critical, duration } = summarize(entry, poolTime());
  const key = entry.events[0].number;
  const ontoggle = (/** @type {{target: HTMLDetailsElement}} */ { target }) => {
    if (target.open) expanded.add(key);
    else expanded.delete(key);
    redraw();
  };
  const state = ongoing ? `${isTrusted() ? "Ongoing" : "Not over"}, ${duration}` : duration && `Over after ${duration}`;
  return h(
    "li.incident",
    { key, "data-ongoing": String(ongoing), class: ongoing && (critical ? "bad" : "warn") },
    h(
      "details",
      { ontoggle, open: expanded.has(key) },
      h(
        "summary.event",
        null,
        h("time", null, clock(entry.start)),
        h(
          "span.marker",
          null,
          sign(critical ? "bad" : "warn"),
          h("span.hidden", null, critical ? "Critical incident: " : "Incident: "),
        ),
        h("span.what", null, h("strong", null, title), effects && h("span", null, effects)),
        h("span.extent", null, state && h("span.chip", null, state), count(entry.events.length, "event"), icon("right")),
      ),
      expanded.has(key) &&
        h(
          "ol.events",
          null,
          entry.events.map((event) => eventLine(event, entry.start)),
        ),
    ),
  );
}
