// Links to the consoles of the other members.

import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { access } from "../core/session.js";
import { plannedOff } from "../model/states.js";

export function otherConsoles() {
  const isOff = (/** @type {string} */ member) => live.pool && plannedOff(live.pool.status, member);
  const consoles = (access.session?.consoles ?? []).filter(({ member, url }) => !isOff(member) && /^https?:\/\//.test(url));
  const links = consoles.map(({ member, url, loginUrl }) =>
    h("a.button", { key: member, href: loginUrl.startsWith(url) ? loginUrl : url }, `Open the console on ${member}`),
  );
  return h(
    "p.consoles",
    null,
    links,
    h("span", null, links.length > 0 ? "or run " : "Run ", h("code", null, "holdfast status"), " on a member."),
  );
}
