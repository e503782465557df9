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

/** @typedef {import("../actions/fields.js").Field} Field */

/** @type {Field[]} */
const mail = [
  { name: "mail.to", label: "Recipients", hint: "Addresses, with commas between them" },
  { name: "mail.server", label: "Server", hint: "Such as smtp.example.org:587. It should not be a VM of this pool." },
  { name: "mail.security", label: "Encryption", options: ["auto", "starttls", "tls", "none"] },
  { name: "mail.from", label: "Sender" },
  { name: "mail.user", label: "User" },
  { name: "mail.password", label: "Password", type: "password" },
  {
    name: "mail.ca",
    label: "CA certificate",
    type: "lines",
    hint: "In PEM format, if the members do not trust the server's certificate",
  },
];

/** @type {Field[]} */
const webhooks = [
  { name: "webhook.url", label: "Webhook URL", hint: "An incoming webhook of Slack or Mattermost" },
  { name: "heartbeat.url", label: "Heartbeat URL", hint: "For a service elsewhere that notices when the pool stops responding" },
];

/** @type {Field[]} */
const timing = [
  { name: "alert.after", label: "Warn after", hint: "How long redundancy may be lost before somebody is told, such as 60s" },
  { name: "alert.repeat", label: "Repeat every", hint: "Such as 24h, or off" },
  { name: "alert.quiet", label: "Planned work is quiet for", hint: "Such as 4h" },
  { name: "report.at", label: "Daily report at", hint: "Such as 07:00, or off" },
  { name: "time-zone", label: "Time zone", hint: "Such as Europe/Berlin, or local" },
];

/** @param {import("../core/live.js").Pool} pool */
export function notificationsPage({ status }) {
  const detection = status.settings?.failureDetectionMs ?? 0;
  return settingsPage(
    "Notifications",
    channels(),
    h(
      "div.halves",
      null,
      h("div", null, settingsCard("Mail", mail, status), settingsCard("Webhook and heartbeat", webhooks, status)),
      h(
        "div",
        null,
        settingsCard("Timing", timing, status),
        card(
          "Failure detection",
          actionButton(changeFailureDetection(detection), "Edit", { class: "quiet" }),
          facts(["A member has failed after", duration(detection)]),
        ),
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
