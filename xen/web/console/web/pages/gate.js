// What is shown instead of the console while there is no session, or no answer yet.

import { formFields } from "../actions/fields.js";
import { call, messageOf } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { redraw } from "../core/redraw.js";
import { access, startSession } from "../core/session.js";
import { logo } from "../ui/icons.js";
import { copyable, notice } from "../ui/parts.js";

/**
 * @param {string} title
 * @param {...import("../core/dom.js").Child} content
 */
function gate(title, ...content) {
  return h("main.gate", null, h("div.card", null, logo(), h("h1", null, title), content));
}

const required = true;

/** @type {import("../actions/fields.js").Field[]} */
const passwordFields = [
  { name: "user", label: "User", attributes: { required, autocomplete: "username", autofocus: true } },
  { name: "password", label: "Password", type: "password", attributes: { required, autocomplete: "current-password" } },
];

/** @type {import("../actions/fields.js").Field} */
const codeField = {
  name: "code",
  label: "Code from your authenticator app",
  attributes: { inputmode: "numeric", autocomplete: "one-time-code", mounted: (input) => input.focus() },
};

/** @type {import("../actions/fields.js").Field[]} */
const newPasswordFields = [
  {
    name: "newPassword",
    label: "New password",
    type: "password",
    hint: "At least 10 characters",
    attributes: { required, minlength: 10, mounted: (input) => input.focus() },
  },
  { name: "repeated", label: "Repeat the new password", type: "password", attributes: { required } },
];

const whyNewPassword = "This is the password that the first host was set up with. The console needs one of its own, so choose a new one.";

let busy = false;
let codeRequired = false;
let newPasswordRequired = false;

/** @param {Event & {target: HTMLInputElement}} event */
function startOverForAnotherUser(event) {
  if (event.target.name !== "user" || !newPasswordRequired) return;
  newPasswordRequired = false;
  redraw();
}

/** @param {SubmitEvent & {target: HTMLFormElement}} event */
async function logIn(event) {
  event.preventDefault();
  const form = new FormData(event.target);
  const typed = (/** @type {string} */ name) => String(form.get(name) ?? "");
  const request = { user: typed("user").trim(), password: typed("password"), code: typed("code"), newPassword: typed("newPassword") };
  busy = true;
  access.problem = "";
  redraw();
  try {
    if (request.newPassword !== typed("repeated")) throw new Error("The two new passwords differ.");
    const answer = await call("Passwords/LogIn", request);
    newPasswordRequired = answer.newPasswordRequired;
    codeRequired = answer.codeRequired || (codeRequired && newPasswordRequired);
    if (!codeRequired && !newPasswordRequired) await startSession();
  } catch (error) {
    access.problem = messageOf(error);
  }
  busy = false;
  redraw();
}

export function loginPage() {
  return gate(
    "Log in to Holdfast",
    access.problem && notice("idle", h("p", { id: "login-problem", role: "alert" }, access.problem)),
    h(
      "form.fields",
      { onsubmit: logIn, oninput: startOverForAnotherUser },
      formFields(codeRequired ? [...passwordFields, codeField] : passwordFields),
      newPasswordRequired && notice("warn", h("p", { id: "new-password-required", role: "status" }, whyNewPassword)),
      newPasswordRequired && formFields(newPasswordFields),
      h("button.primary", { "data-action": "log-in", disabled: busy }, newPasswordRequired ? "Set password and log in" : "Log in"),
    ),
    h("p", null, "If you have no password, run this on a member of the pool, and open the link that it prints:"),
    copyable("holdfast console"),
    h("p.muted", null, "A link works once, for five minutes. An administrator can also create one for you in the console."),
  );
}

export function connectingPage() {
  if (!live.problem) return gate("Connecting…");
  return gate(
    "No data from this member",
    notice("warn", live.problem),
    h("p", null, "This page keeps trying. Meanwhile, open the console of another member, or run this on one:"),
    copyable("holdfast status"),
  );
}
