// The field that chooses a bridge for a VM's NIC.

import { machineChoices } from "../core/machines.js";
import { list } from "../model/format.js";

/** @typedef {import("./fields.js").Field} Field */

/**
 * Offers the hosts' bridges, or takes a typed name if no host reports any. The getter runs only while a dialog shows the field.
 * @param {Field} field
 * @param {string} emptyChoice says what no bridge means
 * @returns {Field}
 */
export function bridgeField(field, emptyChoice) {
  return {
    ...field,
    get options() {
      const { data, error } = machineChoices();
      const hosts = data?.filter(({ bridges }) => bridges.length > 0) ?? [];
      if (error || (data && hosts.length === 0)) return undefined;
      /** @type {(bridge: string) => [string, string]} */
      const option = (bridge) => {
        if (bridge === "") return ["", emptyChoice];
        const owners = hosts.filter(({ bridges }) => bridges.includes(bridge)).map(({ member }) => member);
        const isOnSome = owners.length > 0 && owners.length < hosts.length;
        return [bridge, isOnSome ? `${bridge} (only on ${list(owners)})` : bridge];
      };
      // The present value comes first and stays, so that it is still selected when the list arrives, even if that lacks it.
      return [...new Set([field.value ?? "", "", ...hosts.flatMap(({ bridges }) => bridges).sort()])].map(option);
    },
  };
}
