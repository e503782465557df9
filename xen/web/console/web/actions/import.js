// Importing a VM: an export is uploaded or named, the host describes it, and a dialog creates the VM from it.

import { call, messageOf } from "../core/api.js";
import { sessionHeaders } from "../core/browser_key.js";
import { redraw } from "../core/redraw.js";
import { bridgeField } from "./bridge_field.js";
import { amount, controllerField, levelField, systemField } from "./create.js";
import { dryRun, exportMs } from "./operation.js";
import { isPassing, sendFiles, sleep } from "./upload_export.js";

/** An archive has described its VM by then. */
const headBytes = 16 * 2 ** 20;
const renewMs = 5000;

/**
 * @typedef {object} Export
 * @property {string} name of its first file
 * @property {"sending" | "inspecting" | "ready" | "failed" | "gone"} phase
 * @property {number} percent that was sent
 * @property {{upload?: string, paths?: string[]}} source
 * @property {AbortController} work
 * @property {API.ExportPreview} [preview]
 * @property {string} [error]
 * @property {boolean} [submitted] an import of it was started
 */

/**
 * @param {string} name
 * @param {(state: Export) => Promise<void>} provide sets the source, and returns when that can be inspected
 * @returns {Export} changes as the work goes on
 */
function open(name, provide) {
  /** @type {Export} */
  const state = { name, phase: "inspecting", percent: 0, source: {}, work: new AbortController() };
  const inspect = async () => {
    await provide(state);
    show(state, { phase: "inspecting" });
    while (!state.preview && !state.work.signal.aborted) {
      try {
        show(state, { phase: "ready", preview: await call("Exports/Inspect", state.source, exportMs), error: undefined });
      } catch (error) {
        if (!isPassing(error)) throw error;
        show(state, { error: messageOf(error) });
        await sleep(renewMs);
      }
    }
  };
  inspect().catch((error) => fail(state, error));
  return state;
}

/**
 * @param {Export} state
 * @param {Partial<Export>} change
 */
function show(state, change) {
  if (!state.work.signal.aborted) Object.assign(state, change);
  redraw();
}

/**
 * @param {Export} state
 * @param {unknown} error
 */
function fail(state, error) {
  show(state, { phase: "failed", error: messageOf(error) });
  discard(state);
}

/**
 * Ends the work on an export. If the member cannot be told, it removes the upload by itself a little later.
 * @param {Export} state
 */
export function discard({ source, work }) {
  work.abort();
  if (!source.upload) return;
  const headers = { ...sessionHeaders(), "Content-Type": "application/json" };
  const request = { method: "POST", headers, body: JSON.stringify({ id: source.upload }) };
  fetch("/holdfast.v1.Exports/End", { ...request, keepalive: true }).catch(() => {}); // it outlives a tab that is closed
}

/** @param {string[]} paths */
export const openPaths = (paths) => open(paths[0], async (state) => void (state.source = { paths }));

/** @param {File[]} files */
export function openUpload(files) {
  return open(files[0].name, async (state) => {
    state.phase = "sending";
    const { id } = await call("Exports/Begin", { files: files.map(({ name, size }) => ({ name, bytes: String(size) })) });
    state.source = { upload: id };
    state.work.signal.throwIfAborted();
    keep(state, id);
    const total = files.reduce((sum, { size }) => sum + size, 0);
    let checked = false;
    await sendFiles(id, files, state.work.signal, (sentBytes) => {
      show(state, { percent: Math.floor((100 * sentBytes) / total) });
      if (checked || sentBytes < headBytes || sentBytes === total) return;
      checked = true; // disks that cannot fit are refused now, and not hours later
      call("Exports/Inspect", state.source).catch((error) => isPassing(error) || fail(state, error));
    });
  });
}

/**
 * Renews an upload until it is discarded, or the member no longer has it.
 * @param {Export} state
 * @param {string} id
 */
async function keep(state, id) {
  for (await sleep(renewMs); !state.work.signal.aborted; await sleep(renewMs)) {
    await call("Exports/Renew", { id }).catch((error) => {
      if (isPassing(error)) return;
      if (state.submitted) show(state, { phase: "gone" });
      else fail(state, error);
      state.work.abort();
    });
  }
}

/**
 * @param {API.ExportPreview_NIC} nic
 * @param {number} n
 * @returns {import("./fields.js").Field[]}
 */
function nicFields({ network, unplugged, needsNetwork }, n) {
  const was = network ? `It was ${unplugged ? "not connected to" : "on"} ${network}.` : undefined;
  /** @type {[string, string][]} */
  const options = [
    ["keep", "Connect"],
    ["", "Leave out"],
  ];
  const placeholder = needsNetwork ? "Such as xenbr0" : "The host's default";
  return [
    { name: `nic${n}`, label: `NIC ${n}`, hint: was, options, value: unplugged ? "" : "keep" },
    bridgeField({ name: `bridge${n}`, label: `Bridge of NIC ${n}`, attributes: { placeholder, "data-half": true } }, "The host's default"),
    { name: `vlan${n}`, label: `VLAN of NIC ${n}`, type: "number", attributes: { placeholder: "None", min: 1, max: 4094, "data-half": true } },
  ];
}

/**
 * Returns the NICs that the fields of nicFields keep, with their bridges and VLANs.
 * @param {API.ExportPreview_NIC[]} exported
 * @param {import("./dialog.js").Values} values
 */
export function chosenNICs(exported, values) {
  const nics = [...exported.keys()].filter((n) => values[`nic${n}`]);
  const bridges = nics.map((n) => values[`bridge${n}`].trim());
  const vlans = nics.map((n) => Number(values[`vlan${n}`]));
  return { nics, bridges, vlans };
}

/**
 * @param {Export} state
 * @param {API.ExportPreview} preview
 * @returns {import("./dialog.js").Action}
 */
export function importVM(state, preview) {
  /** @type {import("./fields.js").Field[]} */
  const fields = [
    { name: "vm", label: "Name", value: preview.name, attributes: { required: true } },
    { ...systemField, value: preview.os },
    amount("memory", "Memory in GiB", (preview.memoryMib || 1024) / 1024, "any"),
    amount("vcpus", "vCPUs", preview.vcpus || 1, 1),
    levelField,
    {
      ...{ name: "firmware", label: "Firmware", value: preview.firmware },
      options: [
        ["bios", "BIOS"],
        ["uefi", "UEFI"],
      ],
    },
    controllerField,
    ...preview.nics.flatMap(nicFields),
    { name: "newIdentity", label: "New UUID and MAC addresses", type: "checkbox", value: "on" },
  ];
  if (preview.problems.length > 0) {
    fields.push({ name: "accept", label: "Import it although its data may be wrong", type: "checkbox", hint: preview.problems.join(" ") });
  }
  return {
    ...{ id: "import", command: "create_vm", title: "Import a VM", verb: "Import", fields },
    async check(values) {
      const { vm, os, memory, vcpus, level, firmware, controller, newIdentity, accept } = values;
      const { nics, bridges, vlans } = chosenNICs(preview.nics, values);
      const { run, ...outcome } = await dryRun({
        createVm: {
          ...{ vm: vm.trim(), os, level, firmware, controller, bridges, vlans },
          ...{ memoryMib: Math.ceil(Number(memory) * 1024), vcpus: Number(vcpus) },
          export: { source: state.source, nics, newIdentity: Boolean(newIdentity), acceptedProblems: accept ? preview.problems : [] },
        },
      });
      const submit = (/** @type {NonNullable<typeof run>} */ start) => () => {
        state.submitted = true;
        return start();
      };
      return { ...outcome, run: run && submit(run) };
    },
  };
}
