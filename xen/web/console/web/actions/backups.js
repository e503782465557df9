// The actions on stored backups and their destinations.

import { dryRun } from "./operation.js";
import { discardField, newVM, newVMFields } from "./snapshots.js";

/** @typedef {import("./dialog.js").Action} Action */

/** @type {(vms: API.VM[], destinations: API.Destination[]) => Action} */
export const storeBackup = (vms, destinations) => ({
  command: "store_backup",
  title: "Back up now",
  verb: "Back up",
  fields: [
    { name: "vm", label: "VM", options: vms.map(({ name }) => name) },
    { name: "destination", label: "Destination", value: vms[0].backups?.to.split(",")[0], options: destinations.map(({ name }) => name) },
  ],
  check: ({ vm, destination }) => dryRun({ storeBackup: { vm, destination } }),
});

/** @type {(destination: string, backup: API.StoredBackup) => Action} */
export const restoreInPlace = (destination, { name, vm }) => ({
  command: "restore_backup",
  title: `Restore ${vm}`,
  verb: "Restore",
  disruptive: true,
  vm,
  confirm: vm,
  fields: [discardField],
  check: ({ discard }) => dryRun({ restoreBackup: { destination, backup: name, vm, discardPresent: Boolean(discard) }, confirm: vm }, vm),
});

/** @type {(destination: string, backup: API.StoredBackup) => Action} */
export const restoreAsNew = (destination, { name, vm }) => ({
  id: "restore-as-new",
  command: "restore_backup",
  title: `Restore ${vm} as a new VM`,
  verb: "Restore",
  fields: newVMFields({
    level: [["", "As in the backup; none under a new name"]],
    nics: [["", "Connected; disconnected under a new name"]],
  }),
  check(values) {
    // Under its own name it replaces a VM that is gone, so its addresses conflict with none in the pool.
    const nics = values.nics || (values.vm.trim() === vm ? "Connected" : "Disconnected");
    return dryRun({ restoreBackup: { destination, backup: name, as: newVM({ ...values, nics }) } });
  },
});

/** @type {(allowed: string[]) => Action} */
export const addDestination = (allowed) => ({
  command: "set_destination",
  title: "Add a destination",
  verb: "Add",
  intro: "The pool mounts a share on every host, also on one that joins later.",
  fields: [
    { name: "destination", label: "Name", attributes: { required: true } },
    {
      name: "folder",
      label: "Share or folder",
      hint: `//SERVER/SHARE for SMB, or SERVER:/PATH for NFS.${allowed.length > 0 ? ` Or a folder in ${allowed.join(" or ")}.` : ""}`,
      attributes: { required: true },
    },
    { name: "user", label: "SMB user", attributes: { "data-half": true } },
    { name: "password", label: "SMB password", type: "password", attributes: { "data-half": true } },
    { name: "create", label: "Create the folder if it is missing", type: "checkbox", attributes: { checked: true } },
  ],
  check: ({ destination, folder, user = "", password, create }) =>
    dryRun({
      setDestination: { name: destination.trim(), folder: folder.trim(), user: user.trim(), password, createFolder: Boolean(create) },
    }),
});

/** @type {(name: string) => Action} */
export const removeDestination = (name) => ({
  id: "remove-destination",
  command: "set_destination",
  title: `Remove the destination ${name}`,
  verb: "Remove",
  check: () => dryRun({ setDestination: { name } }),
});
