// The actions on stored backups and their destinations.

import { call } from "../core/api.js";
import { download } from "../ui/parts.js";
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
      label: "Share, bucket or folder",
      hint: `//SERVER/SHARE for SMB, SERVER:/PATH for NFS, or the URL of an S3 bucket.${
        allowed.length > 0 ? ` Or a folder in ${allowed.join(" or ")}.` : ""
      }`,
      attributes: { required: true },
    },
    { name: "user", label: "SMB user or access key", attributes: { "data-half": true } },
    { name: "password", label: "Password or secret", type: "password", attributes: { "data-half": true } },
    {
      name: "format",
      label: "Format",
      options: [
        ["", "Automatic"],
        ["incremental", "Incremental and encrypted"],
        ["tar", "Full tar files"],
      ],
      attributes: { "data-half": true },
    },
    { name: "lock", label: "Days of S3 Object Lock", type: "number", attributes: { min: 0, "data-half": true } },
    { name: "create", label: "Create the folder if it is missing", type: "checkbox", attributes: { checked: true } },
  ],
  check: ({ destination, folder, user = "", password, format, lock, create }) =>
    dryRun({
      setDestination: {
        name: destination.trim(),
        folder: folder.trim(),
        user: user.trim(),
        password,
        format,
        lockDays: lock ? Number(lock) : undefined,
        createFolder: Boolean(create),
      },
    }),
});

/** @type {(pool: string) => Action} */
export const createKey = (pool) => ({
  id: "create-key",
  title: "Create a recovery key",
  verb: "Download",
  role: "admin",
  check: async () => ({
    phase: "ready",
    text: "The key encrypts incremental backups. If the pool is lost, nobody can restore them without it.",
    async run() {
      const name = `holdfast-${pool || "pool"}.key`;
      download(name, (await call("Destinations/NewKey", {})).file);
      return { phase: "done", text: `The browser saves it as ${name}. Store a copy away from this site, and then choose Add key.` };
    },
  }),
});

/** @type {Action} */
export const addKey = {
  command: "add_backup_key",
  title: "Add a recovery key",
  verb: "Add",
  intro: "The first key encrypts this pool's backups. Add another pool's key to restore its backups.",
  fields: [{ name: "key", label: "Text of the saved file", type: "lines", attributes: { required: true, autocomplete: "off" } }],
  check: ({ key }) => dryRun({ addBackupKey: { key } }),
};

/** @type {(name: string) => Action} */
export const removeDestination = (name) => ({
  id: "remove-destination",
  command: "set_destination",
  title: `Remove the destination ${name}`,
  verb: "Remove",
  check: () => dryRun({ setDestination: { name } }),
});
