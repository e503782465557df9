// Who is told when the pool needs somebody, and whether that works.

import { actionButton } from "../actions/dialog.js";
import { changeFailureDetection, mute, testNotifications, unmute } from "../actions/settings.js";
import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { every, resource } from "../core/resource.js";
import { count, duration, moment } from "../model/format.js";
import { badge, card, empty, facts, hostLink, loaded, none, notice, table } from "../ui/parts.js";
import { settingsCard, settingsPage } from "../ui/settings.js";

/** @param {import("../core/live.js").Pool} pool */
export function notificationsPage({ status }) {
  const detection = status.settings?.failureDetectionMs ?? 0;
  return settingsPage(
    "Notifications",
    channels(),
    h(
      "div.halves",
      null,
      h("div", null, settingsCard("Mail", /^mail\./, status), settingsCard("Webhook and heartbeat", /\.url$/, status)),
      h(
        "div",
        null,
        settingsCard("Timing", /^(alert\.|report\.|time-zone)/, status),
        card(
          "Failure detection",
          actionButton(changeFailureDetection(detection), "Edit", { class: "quiet" }),
          facts(["A member has failed after", duration(detection)]),
        ),
        settingsCard("Second copies", /^move-copy-/, status),
        settingsCard("Replies", /^output-/, status),
        settingsCard("Guest networks", /^probe-/, status),
        mutes(status),
      ),
    ),
  );
}

function channels() {
  const state = resource("channels", `${every(5)} ${live.cursor}`, () => call("Alerts/Status", {}));
  return card(
    "Channels",
    state.data?.sender && actionButton(testNotifications(), "Send a test"),
    loaded(state, ({ members, sender, incident, incidentSince }) =>
      sender
        ? [
            incident && notice("warn", `Open since ${moment(incidentSince)}: ${incident}`),
            table(
              "Channels",
              ["Member", "Channel", "State", "Last delivery"],
              members.flatMap((member) => channelRows(member, sender)),
            ),
          ]
        : notice(
            "warn",
            h("p.strong", null, "No alerts configured."),
            h("p", null, "Set up mail or a webhook below."),
          ),
    ),
  );
}

/**
 * @param {API.AlertStatusResponse_Member} member
 * @param {string} sender
 */
function channelRows({ name, channels: all, error }, sender) {
  const who = [hostLink(name), name === sender && h("span.chip", null, "sender")];
  if (error)
    return [
      { key: name, cells: [who, none(), [badge({ word: "Not known", tone: "unknown" }), h("p.sub", null, error)], none()] },
    ];
  return all.map((channel) => {
    const { failingSince, lastSuccess, queued } = channel;
    const state = failingSince
      ? badge({ word: `Failing since ${moment(failingSince)}`, tone: "bad" })
      : badge(lastSuccess ? { word: "Working", tone: "ok" } : { word: "Not used yet", tone: "idle" });
    const details = [channel.error, queued > 0 && `${count(queued, "message")} waiting`].map(
      (text) => text && h("p.sub", null, text),
    );
    return {
      key: `${name} ${channel.name}`,
      cells: [who, channel.name, h("div", null, state, details), lastSuccess ? moment(lastSuccess) : none()],
    };
  });
}

/** @param {API.StatusResponse} status */
function mutes(status) {
  /** @type {[string, import("../core/dom.js").Child][]} */
  const rows = status.mutes.map(({ name, until, author, reason }) => [
    name || "The whole pool",
    [
      h("div", null, `Until ${moment(until)}`, h("p.sub", null, [author, reason].filter(Boolean).join(": "))),
      actionButton(unmute(name), "Unmute", { class: "quiet" }),
    ],
  ]);
  return card(
    "Mutes",
    actionButton(mute(status), "Mute", { class: "quiet", icon: "mute" }),
    rows.length > 0 ? facts(...rows) : empty("Nothing is muted"),
  );
}
