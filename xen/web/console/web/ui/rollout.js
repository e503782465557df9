// The card with the last update or reboot of members.

import { actionButton } from "../actions/dialog.js";
import { cancelUpdate } from "../actions/updates.js";
import { h } from "../core/dom.js";
import { moment } from "../model/format.js";
import { isUnfinished, rolloutState, turnState } from "../model/machines.js";
import { badge, card, facts, prose } from "./parts.js";

/** @type {Record<string, string>} */
const titles = { update: "Rolling update", reboot: "Reboot" };

/** @param {API.Rollout} rollout */
export function rolloutCard(rollout) {
  const { state, work, kit, author, time, finished, remaining, summary } = rollout;
  /** @type {[string, import("../core/dom.js").Child][]} */
  const turns = [...finished, ...remaining].map((member) => [member, badge(turnState(rollout, member))]);
  const origin = [` Started ${moment(time)}`, author && ` by ${author}`, kit && `, from ${kit}`, "."];
  return card(
    titles[work] ?? "Restart of the daemons",
    [badge(rolloutState(rollout)), isUnfinished(rollout) && actionButton(cancelUpdate(rollout), "Cancel", { class: "quiet" })],
    h("p", { "data-rollout": state }, prose(summary), h("span.muted", null, origin)),
    facts(...turns),
  );
}
