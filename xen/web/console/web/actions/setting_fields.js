// Input fields for settings and policies. The daemon's table says which exist, and has their values, defaults and help.

import { sentence } from "../model/format.js";
import { settings } from "../model/tables.js";

/** @typedef {import("./fields.js").Field} Field */
/** @typedef {keyof typeof settings} Name */
/**
 * @typedef {object} Setting
 * @property {string[]} scopes what can have it: pool, host, group or VM
 * @property {boolean} [ownField] a request has a field for it, so it is not sent in the map of values
 * @property {string} default empty if it has none
 * @property {string[]} [choices] all valid values, if they are a few words
 * @property {string} range describes the valid values, in words that can follow "use"
 * @property {string} help
 */

/**
 * What only the console needs. A setting without a label is shown by its name, and a hint is added to the table's help.
 * @type {Partial<Record<Name, Partial<Field>>>}
 */
const presentation = {
  "failure-detection": { label: "Time in ms", type: "number" },
  "latency-target": { label: "Latency target in ms", type: "number", hint: "Leave it empty for that." },
  "mail.server": { hint: "It should not be a VM of this pool." },
  "mail.password": { type: "password" },
  "mail.ca": { label: "CA certificate", type: "lines" },
  "webhook.url": { label: "Webhook URL" },
  "heartbeat.url": { label: "Heartbeat URL" },
  "alert.quiet": { label: "Planned work is quiet for" },
  "remote.enabled": { label: "Enabled" },
  "remote.port": { label: "Port", hint: "If you change it, the console moves there." },
  "remote.session": { label: "A session lasts" },
  second: { label: "Site of the second copy" },
  "backup-keep": { label: "Backups to keep" },
  "backup-keep-daily": { label: "Daily backups to keep" },
  "backup-keep-weekly": { label: "Weekly backups to keep" },
  "backup-keep-monthly": { label: "Monthly backups to keep" },
  "snapshot-keep": { label: "Snapshots to keep" },
  "snapshot-keep-daily": { label: "Daily snapshots to keep" },
  "snapshot-keep-weekly": { label: "Weekly snapshots to keep" },
  "snapshot-keep-monthly": { label: "Monthly snapshots to keep" },
};

/**
 * Returns the field for a setting. Left empty, it means that the setting is not set.
 * @param {Name} name
 * @returns {Field}
 */
export function settingField(name) {
  /** @type {Setting} */
  const { choices, range, help, default: preset } = settings[name];
  const { label = sentence(name.replace(/[.-]/g, " ")), type, hint: caution } = presentation[name] ?? {};
  const hint = [help, !choices && `Use ${range}.`, preset && `The default is ${preset}.`, caution].filter(Boolean).join(" ");
  const words = choices?.filter((choice) => choice !== "default");
  return { name, label, type, hint, options: words && [["", "Not set"], ...words] };
}

/**
 * Returns the fields for the settings that a request carries in its map of values.
 * @param {string} scope
 * @param {RegExp} names selects some of them
 */
export function settingFields(scope, names = /./) {
  const all = /** @type {[Name, Setting][]} */ (Object.entries(settings));
  const selected = all.filter(([name, { scopes, ownField }]) => scopes.includes(scope) && !ownField && names.test(name));
  return selected.map(([name]) => settingField(name));
}
