// Who is logged in, and what that user may do. access.proto describes the protocol.

import { call, CallError, messageOf, onUnauthenticated } from "./api.js";
import { live, startPolling, stopPolling } from "./live.js";
import { redraw } from "./redraw.js";

/** @typedef {"viewer" | "operator" | "admin"} Role */

const roles = ["viewer", "operator", "admin"];
const refreshMs = 60_000;
const timeoutMs = 10_000;

export const access = {
  /** @type {API.Session | undefined} */
  session: undefined,
  loggedOut: false,
  /** Why there is no session; empty at a first visit. */
  problem: "",
};

let refreshed = { at: 0, context: "" };
let busy = false;

/** Returns the secret of the log-in link that the page was opened with, if any. */
export const linkSecret = () => /^#login=(.*)/.exec(location.hash)?.[1];

/** Redeems the link that the page was opened with, or else continues the session of its cookie. */
export async function startSession() {
  const secret = linkSecret();
  if (secret !== undefined) history.replaceState(null, "", "#/");
  busy = true;
  Object.assign(access, { loggedOut: false, problem: "" });
  redraw();
  try {
    if (secret) await call("Access/LogIn", { secret }, timeoutMs);
  } catch (error) {
    // A link that was opened twice does no harm while the first session lasts.
    access.problem = `That link did not work. ${messageOf(error)}`;
  }
  await refreshSession();
}

export async function logOut() {
  await call("Access/LogOut", {}, timeoutMs);
  endSession("You have logged out.");
}

/** @param {string} problem */
export function endSession(problem) {
  stopPolling();
  Object.assign(access, { session: undefined, loggedOut: true, problem });
  redraw();
}

/** The role and the other members' links depend on who answers, and on whether that member has quorum. */
const context = () => `${live.pool?.status.by} ${live.pool?.status.majority} ${live.pool?.status.members.length}`;

export async function refreshSession() {
  busy = true;
  const asked = { at: Date.now(), context: context() };
  try {
    const session = await call("Access/WhoAmI", {}, timeoutMs);
    if (!access.session && !access.loggedOut) startPolling();
    if (!access.loggedOut) Object.assign(access, { session, problem: "" });
    refreshed = asked;
  } catch (error) {
    if (error instanceof CallError && error.code === "unauthenticated") endSession(access.problem);
    else if (!access.session) live.problem = messageOf(error);
  }
  busy = false;
  redraw();
}

/** Is called once a second. It also retries a start that got no answer. */
export function refreshSessionIfDue() {
  const { session } = access;
  const outdated = !session || session.role !== session.grantedRole || context() !== refreshed.context;
  if (!busy && !access.loggedOut && (outdated || Date.now() - refreshed.at > refreshMs)) refreshSession();
}

onUnauthenticated((route) => {
  if (access.session && route !== "Access/LogIn") endSession("Your session has expired, or was revoked.");
});

/**
 * Returns why the user may not do what needs a role, or "".
 * @param {Role} needed
 */
export function denial(needed) {
  const { user = "", role = "", grantedRole = "", member = "" } = access.session ?? {};
  if (roles.indexOf(role) >= roles.indexOf(needed)) return "";
  if (roles.indexOf(grantedRole) >= roles.indexOf(needed)) {
    return `${member} has no quorum, so its console is read-only. Use another member's console, or the command line on a host.`;
  }
  return `This needs the role ${needed}. You are logged in as ${user}, with the role ${grantedRole || role}.`;
}
