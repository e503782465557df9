// Turns an operation of the API's call Do into the two steps of an action: the dry run, and the real one.

import { call } from "../core/api.js";
import { live } from "../core/live.js";

/** @typedef {import("../core/api.js").Draft<API.DoRequest>} Request */
/** @typedef {import("./dialog.js").Outcome} Outcome */

/** @type {Partial<Record<API.DoResponse_State, import("./dialog.js").Phase>>} */
const phases = { POSSIBLE: "ready", DONE: "done", REFUSED: "refused" };

/**
 * Makes a dry run. If that is possible, the outcome can run the operation.
 * @param {Request} request
 * @param {string} [vm] the operation is refused if this VM changes after the dry run, because its impact may then be another
 * @returns {Promise<Outcome>}
 */
export async function dryRun(request, vm) {
  const expect = live.pool?.status.vms.find(({ name }) => name === vm)?.revision;
  const answer = await call("Pool/Do", { ...request, dryRun: true });
  return { ...outcomeOf(answer), run: (report) => run({ ...request, expect }, report) };
}

/**
 * Is like dryRun, for an operation that affects many VMs. No revision guards it, so it is checked again on confirmation, and the
 * user is asked once more if its impact has changed while the dialog was open.
 * @param {Request} request
 * @returns {Promise<Outcome>}
 */
export async function dryRunTwice(request) {
  const first = await dryRun(request);
  return {
    ...first,
    async run(report) {
      const second = await dryRun(request);
      if (second.phase !== "ready") return second;
      if (second.impact === first.impact) return run(request, report);
      return { ...second, warning: "The pool has changed since the check, so nothing was done yet. This is the impact now." };
    },
  };
}

/**
 * @param {Request} request
 * @param {(text: string) => void} report
 * @returns {Promise<Outcome>}
 */
async function run(request, report) {
  const orderId = [...crypto.getRandomValues(new Uint32Array(4))].map((part) => part.toString(36)).join("");
  // After a failed call it is not sent again: a restarted daemon would not know the ID, and would repeat the operation.
  for (;;) {
    const answer = await call("Pool/Do", { ...request, orderId });
    if (answer.state !== "ACCEPTED" || answer.code !== "") return outcomeOf(answer);
    report(answer.text);
  }
}

/**
 * @param {API.DoResponse} answer
 * @returns {Outcome}
 */
function outcomeOf({ state, code, text, impact, warning, next, policyPlan }) {
  // The API also reports a recovery test that did not pass as a refusal.
  const phase = state === "REFUSED" && code === "FAILED" ? "failed" : (phases[state] ?? "unknown");
  return {
    ...{ phase, impact, warning },
    text: phase === "ready" ? text.replace(" Nothing was changed.", "") : text,
    changes: policyPlan?.changes,
    command: phase === "refused" ? next : "",
    elsewhere: code === "NOT_HERE" || code === "OTHER_HOST",
  };
}
