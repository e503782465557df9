// Overrides, and commands that end protection, are not given from a browser. The console shows the command instead.

import { h } from "../core/dom.js";
import { command } from "../model/format.js";
import { copyable } from "./parts.js";

/** @param {...([string, ...string[]] | false | undefined)} entries each an explanation and the words of its command */
export function manualCommands(...entries) {
  return h(
    "details.card.manual",
    null,
    h("summary", null, h("h2", null, "On the command line only")),
    h(
      "p.muted",
      null,
      "These can lose data or end protection. Run them as root on a host; they say what would happen, and ask first.",
    ),
    entries.map((entry) => entry && h("div", { key: entry[0] }, h("p", null, entry[0]), copyable(command(...entry.slice(1))))),
  );
}
