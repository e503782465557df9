// What is under way in the pool, and which commands that rules out. The daemon sends its verdicts, so there is no table here.

/**
 * @typedef {object} Subject
 * @property {string} [command] as the daemon's table knows it
 * @property {string} [vm]
 * @property {string} [host] that the command is about, or gives work to
 */

/**
 * @param {API.Activity} activity
 * @param {Subject} subject
 */
function concerns(activity, { vm, host }) {
  if (activity.vm && vm) return activity.vm === vm; // two VMs do not get in each other's way by sharing a host
  return !activity.member || activity.member === host;
}

/**
 * Says why the pool would refuse a command now, or returns "".
 * @param {API.Activity[] | undefined} activities
 * @param {Subject} subject
 */
export function conflict(activities, subject) {
  const found = activities?.find((activity) => activity.refuses.includes(subject.command ?? "") && concerns(activity, subject));
  return found ? `Not now, because ${found.text}.` : "";
}
