// Who may use the pool from another machine.

import { actionButton } from "../actions/dialog.js";
import { createLink, removeUser, roleMeaning } from "../actions/settings.js";
import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { resource } from "../core/resource.js";
import { access, denial } from "../core/session.js";
import { count, date, moment } from "../model/format.js";
import { routeRoles } from "../model/tables.js";
import { card, empty, facts, loaded, none, notice, table } from "../ui/parts.js";
import { settingsCard, settingsPage } from "../ui/settings.js";

/** @param {import("../core/live.js").Pool} pool */
export function accessPage({ status }) {
  const { user, role = "", expires } = access.session ?? {};
  const session = facts(
    ["User", user],
    ["Role", h("div", null, role, h("p.sub", null, roleMeaning[role]))],
    expires && ["Ends", moment(expires)],
  );
  return settingsPage(
    "Access",
    card("Users", actionButton(createLink(), "Add a user", { icon: "plus" }), users()),
    h("div.halves", null, settingsCard("Remote access", /^remote\./, status), card("Your session", null, session)),
  );
}

function users() {
  const why = denial(routeRoles["Access/ListUsers"]);
  if (why) return notice("idle", why);
  return loaded(
    resource("users", live.cursor, () => call("Access/ListUsers", {})),
    (answer) =>
      answer.users.length > 0
        ? table("Users", ["User", "Role", "Added", "Command line", ""], answer.users.map(row))
        : empty("No users"),
  );
}

/** @param {API.User} user */
function row(user) {
  const { name, role, added, addedBy, credentials, invitedUntil, temporary } = user;
  return {
    key: name,
    attributes: { "data-user": name },
    cells: [
      [name, name === access.session?.user && h("span.chip", null, "you")],
      temporary ? `${role}, for one session` : role,
      added ? `${date(added)} by ${addedBy}` : none(),
      credentials > 0 ? count(credentials, "machine") : invitedUntil ? `Invited until ${moment(invitedUntil)}` : none(),
      [
        actionButton(createLink(user), "New link", { class: "quiet" }),
        actionButton(removeUser(name), "Remove", { class: "quiet" }),
      ],
    ],
  };
}
