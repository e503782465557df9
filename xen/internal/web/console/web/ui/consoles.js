// Links to the consoles of the other members.

import { h } from "../core/dom.js";
import { access } from "../core/session.js";

export function otherConsoles() {
  const consoles = (access.session?.consoles ?? []).filter(({ url }) => /^https?:\/\//.test(url));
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
