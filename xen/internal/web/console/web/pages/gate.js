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

let busy = false;
let codeRequired = false;

/** @param {SubmitEvent & {target: HTMLFormElement}} event */
async function logIn(event) {
  event.preventDefault();
  const form = new FormData(event.target);
  const [user, password, code] = ["user", "password", "code"].map((name) => String(form.get(name) ?? ""));
  busy = true;
  access.problem = "";
  redraw();
  try {
    ({ codeRequired } = await call("Passwords/LogIn", { user: user.trim(), password, code }));
    if (!codeRequired) await startSession();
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
      { onsubmit: logIn },
      formFields(codeRequired ? [...passwordFields, codeField] : passwordFields),
      h("button.primary", { "data-action": "log-in", disabled: busy }, "Log in"),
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
