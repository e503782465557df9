// What is shown instead of the console while there is no session, or no answer yet.

import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { access } from "../core/session.js";
import { logo } from "../ui/icons.js";
import { copyable, notice } from "../ui/parts.js";

/**
 * @param {string} title
 * @param {...import("../core/dom.js").Child} content
 */
function gate(title, ...content) {
  return h("main.gate", null, h("div.card", null, logo(), h("h1", null, title), content));
}

export function loginPage() {
  return gate(
    "Log in to Holdfast",
    access.problem && notice("idle", h("p", { id: "login-problem" }, access.problem)),
    h("p", null, "There is no password. Run this on a member of the pool, and open the link that it prints:"),
    copyable("holdfast console"),
    h("p.muted", null, "A link works once, for five minutes. An administrator can also create one for you in the console."),
  );
}

export function connectingPage() {
  if (!live.problem) return gate("Connecting…");
  return gate(
    "No data from this member",
    notice("warn", live.problem),
    h("p", null, "This page keeps trying. Meanwhile, open the console of another member, or run this on one:"),
    copyable("holdfast status"),
  );
}
