// The page of a machine that is in no pool. holdfast-setup.service serves it, and then leaves its port to the console.
// There is no session: each call has the password, which only this script's memory keeps.

import { formFields } from "./actions/fields.js";
import { CallError, messageOf, post } from "./core/api.js";
import { h, render } from "./core/dom.js";
import { sentence } from "./model/format.js";
import { logo } from "./ui/icons.js";
import { notice } from "./ui/parts.js";

/** @typedef {import("./core/dom.js").Child} Child */
/** @typedef {import("./actions/fields.js").Field} Field */
/** @typedef {{name: string, title: string, content: () => Child}} Step */
/** @typedef {{address: string, fingerprint: string, rootPassword?: string}} Sponsor */
/** @typedef {{nic: string, address: string}} End */
/** @typedef {{pool: string, sponsor: string, replace: boolean, links: {name: string, local: End, remote: End}[]}} Plan */

/** Outlasts the service's own limit for a call. */
const timeoutMs = 300_000;
const required = { required: true };
const noAnswer = "The machine does not answer. Reload the page: if it has entered the pool, you get the console.";

let password = "";
let machine = { name: "", role: "" };
let step = passwordStep();
let busy = "";
let problem = "";

/**
 * @param {string} name
 * @param {object} values
 */
function ask(name, values) {
  return post(`Setup/${name}`, { password, arguments: values }, timeoutMs);
}

function draw() {
  const card = h(
    "div.card",
    { key: step.name, "data-step": step.name },
    logo(),
    h("h1", null, step.title),
    problem && notice("bad", h("p", { id: "problem", role: "alert" }, problem)),
    step.content(),
    busy && notice("busy", h("p", { role: "status" }, busy)),
  );
  render(/** @type {Element} */ (document.querySelector("#page")), h("main.gate", null, card));
}

/** @param {Step} next */
function show(next) {
  step = next;
  busy = problem = "";
  draw();
  document.querySelector("input")?.focus();
}

/**
 * A form that leads to the next step.
 * @param {{action: string, label: string, waiting: string}} button
 * @param {Field[]} fields
 * @param {(values: Record<string, string>) => Promise<Step>} submit
 */
function form({ action, label, waiting }, fields, submit) {
  const onsubmit = async (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    const values = /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(event.target)));
    busy = waiting;
    problem = "";
    draw();
    try {
      show(await submit(values));
    } catch (error) {
      busy = "";
      problem = error instanceof CallError && error.code === "unavailable" ? noAnswer : sentence(messageOf(error), [machine.name]);
      draw();
    }
  };
  return h(
    "form.fields",
    { onsubmit },
    fields.length > 0 && formFields(fields),
    h("button.primary", { "data-action": action, disabled: Boolean(busy) }, label),
    step.name !== "password" && goTo(choiceStep, "start-over", "Start over"),
  );
}

/**
 * @param {() => Step} next
 * @param {string} action
 * @param {string} label
 */
function goTo(next, action, label) {
  return h("button", { type: "button", "data-action": action, disabled: Boolean(busy), onclick: () => show(next()) }, label);
}

/** @param {string} text is broken where the machine's screen breaks it, and in between on a phone */
function fingerprint(text) {
  const quarters = text.match(/.{1,24}/g)?.map((part) => [part, h("wbr")]);
  return h("p", null, h("code", { id: "fingerprint" }, quarters));
}

/** @returns {Step} */
function passwordStep() {
  /** @type {Field} */
  const field = { name: "password", label: "Password", type: "password", hint: "Root's, or the one that you gave prepare-host." };
  const content = () =>
    form({ action: "unlock", label: "Continue", waiting: "Checking…" }, [{ ...field, attributes: required }], async (values) => {
      password = values.password;
      machine = await ask("Describe", {});
      return choiceStep();
    });
  return { name: "password", title: "Set up Holdfast", content };
}

/** @returns {Step} */
function choiceStep() {
  const content = () => [
    h("p", null, "A pool has two hosts and a witness. Create it on either host, and then join it from the other two machines."),
    machine.role === "host" && goTo(createStep, "choose-create", "Create a pool"),
    goTo(addressStep, "choose-join", "Join a pool"),
    h("p.muted", null, "A machine that was reinstalled joins its pool again."),
  ];
  return { name: "choice", title: `Set up the ${machine.role} ${machine.name}`, content };
}

/** @returns {Step} */
function createStep() {
  const content = () => [
    h("p", null, "The pool gets the user admin, with this machine's password. Replication links are found when the next host joins."),
    form(
      { action: "create", label: "Create the pool", waiting: "Creating the pool…" },
      [{ name: "pool", label: "Name of the pool", attributes: required }],
      async ({ pool }) => doneStep(await ask("Create", { pool: pool.trim() })),
    ),
  ];
  return { name: "create", title: "Create a pool", content };
}

/** @returns {Step} */
function addressStep() {
  const content = () => [
    machine.role === "host" && h("p", null, "First connect this host to the other one with two cables of their own."),
    form(
      { action: "contact", label: "Continue", waiting: "Connecting…" },
      [{ name: "address", label: "IP address of a host in the pool", hint: "Its screen shows it.", attributes: required }],
      async ({ address }) => verifyStep(await ask("Contact", { address })),
    ),
  ];
  return { name: "address", title: "Join a pool", content };
}

/**
 * @param {Sponsor} sponsor
 * @returns {Step}
 */
function verifyStep(sponsor) {
  const waiting = machine.role === "host" ? "Looking for cables between the hosts, for up to a minute…" : "Asking the pool…";
  const hint = "The one that you gave its installer, unless you have changed it.";
  const content = () => [
    h("p", null, `Go on only if the screen of ${sponsor.address} shows this fingerprint:`),
    fingerprint(sponsor.fingerprint),
    form(
      { action: "verify", label: "It is the same; continue", waiting },
      [{ name: "rootPassword", label: `Root password of ${sponsor.address}`, type: "password", hint, attributes: required }],
      async ({ rootPassword }) => {
        const login = { ...sponsor, rootPassword };
        return planStep(login, await ask("Plan", login));
      },
    ),
  ];
  return { name: "verify", title: "Compare the fingerprint", content };
}

/**
 * @param {Sponsor} login
 * @param {Plan} plan
 * @returns {Step}
 */
function planStep(login, { pool, sponsor, replace, links }) {
  const isHost = machine.role === "host";
  /** @type {Field[]} */
  const fields = links.map(({ name, local, remote }) => ({
    name,
    type: "checkbox",
    label: `Link ${name}: ${local.nic} to ${remote.nic} on ${sponsor}`,
    hint: `${local.address} and ${remote.address}`,
    attributes: { checked: true },
  }));
  if (replace) {
    const label = `Replace the unreachable member ${machine.name}`;
    const hint = isHost ? "Its VMs are resynced to this host. A copy here that may have newer data is kept." : undefined;
    fields.push({ name: "replace", type: "checkbox", label, hint, attributes: required });
  }
  const tooFew =
    `${links.length === 0 ? "No direct cable" : "Only one direct cable"} to ${sponsor} was found. The pool works without, but ` +
    "one fault is then more likely to separate the hosts. Connect two and start over, because adding a link later needs a shell.";
  const content = () => [
    h("p", null, `${machine.name} becomes a ${machine.role} of this pool.`),
    isHost && links.length < 2 && notice("warn", h("p", { id: "few-links" }, tooFew)),
    links.length > 0 && h("p.muted", null, `For a new replication link, the daemon of ${sponsor} restarts. Its VMs keep running.`),
    form({ action: "join", label: "Join the pool", waiting: "Joining…" }, fields, async (values) =>
      doneStep(await ask("Join", { ...login, replace, links: links.filter(({ name }) => name in values) })),
    ),
  ];
  return { name: "plan", title: `Join ${pool}`, content };
}

/**
 * @param {{pool: string, url: string, fingerprint: string, warning: string}} handOver
 * @returns {Step}
 */
function doneStep(handOver) {
  password = "";
  // A link that differs from this page's address only in its fragment would not load anything.
  const target = `${handOver.url}${location.pathname === "/" ? "index.html" : ""}#/settings/checklist`;
  const content = () => [
    handOver.warning && notice("warn", h("p", { id: "warning" }, handOver.warning)),
    h("p", null, "It now has a certificate from the pool, so the browser warns once more. The new fingerprint is:"),
    fingerprint(handOver.fingerprint),
    h("p", null, "In a new pool, log in as admin, with the password of the host that created it, and choose a new one."),
    h("a", { href: target, "data-action": "open-console" }, "Open the console"),
  ];
  return { name: "done", title: `${machine.name} is a member of ${handOver.pool}`, content };
}

show(step);
