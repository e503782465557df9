// What the pages below Settings have in common.

import { actionButton } from "../actions/dialog.js";
import { settingFields } from "../actions/setting_fields.js";
import { changeSettings, hiddenValue } from "../actions/settings.js";
import { h } from "../core/dom.js";
import { href } from "../core/router.js";
import { card, facts, heading } from "./parts.js";

const tabs = {
  Notifications: href("settings"),
  Access: href("settings", "access"),
  Doctor: href("settings", "doctor"),
  Checklist: href("settings", "checklist"),
};

/**
 * @param {keyof typeof tabs} title
 * @param {...import("../core/dom.js").Child} content
 * @returns {import("./shell.js").Page}
 */
export function settingsPage(title, ...content) {
  const links = Object.entries(tabs).map(([name, target]) =>
    h("a", { href: target, "aria-current": name === title && "page" }, name),
  );
  return {
    title,
    section: "settings",
    content: [heading("Settings", "They apply to the whole pool."), h("nav.tabs", { "aria-label": "Settings" }, links), content],
  };
}

/**
 * Shows some of the pool's settings, with a button that edits them.
 * @param {string} title
 * @param {RegExp} names
 * @param {API.StatusResponse} status
 * @param {RegExp} editable selects those that a browser may change
 */
export function settingsCard(title, names, status, editable = names) {
  const keys = settingFields("pool", names);
  const values = status.settings?.values ?? {};
  /** @type {[string, import("../core/dom.js").Child][]} */
  const rows = keys.map(({ name, label }) => [
    label,
    values[name] === hiddenValue ? "Set, not shown" : values[name] || h("span.muted", null, "Not set"),
  ]);
  const edit = changeSettings(title, settingFields("pool", editable), values);
  return card(title, actionButton(edit, "Edit", { class: "quiet" }), facts(...rows));
}
