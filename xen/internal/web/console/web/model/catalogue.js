// Generated from the catalogue of events by "make reference". Do not edit.

/** The warnings that describe a lasting condition, and the events that end it. With anySubject, an event about anything ends it. */
export const conditions = {
  asleep: { clearedBy: ["asleep-cleared", "forgotten"], anySubject: false },
  "backup-not-stored": { clearedBy: ["backup-stored", "forgotten"], anySubject: false },
  "backup-overdue": { clearedBy: ["backup-stored", "forgotten"], anySubject: false },
  "boot-failed": { clearedBy: ["boot-failed-cleared", "forgotten"], anySubject: false },
  damaged: { clearedBy: ["mended"], anySubject: false },
  degraded: { clearedBy: ["protected", "off", "forgotten"], anySubject: false },
  "disk-changed": { clearedBy: ["disk-changed-cleared", "forgotten"], anySubject: false },
  "disk-fault": { clearedBy: ["protected", "off", "forgotten"], anySubject: false },
  exposed: { clearedBy: ["protected", "off", "forgotten"], anySubject: false },
  "link-down": { clearedBy: ["link-up", "heard", "left"], anySubject: false },
  "migration-failed": { clearedBy: ["promoted", "started", "off"], anySubject: false },
  "no-quorum": { clearedBy: ["heard"], anySubject: true },
  "policy-broken": { clearedBy: ["policy-kept"], anySubject: false },
  "power-down": { clearedBy: ["powered-up"], anySubject: true },
  "raid-degraded": { clearedBy: ["raid-restored"], anySubject: false },
  "recovery-late": { clearedBy: ["recovery-point", "recovery-removed"], anySubject: false },
  redirected: { clearedBy: ["direct"], anySubject: false },
  retired: { clearedBy: ["cleared"], anySubject: true },
  "split-brain": { clearedBy: ["split-brain-cleared", "forgotten"], anySubject: false },
  "stale-copy": { clearedBy: ["stale-copy-cleared", "forgotten"], anySubject: false },
  suspected: { clearedBy: ["heard", "left"], anySubject: false },
  throttled: { clearedBy: ["unthrottled"], anySubject: false },
  "unmanaged-device": { clearedBy: ["unmanaged-device-cleared", "forgotten"], anySubject: false },
  "unmanaged-domain": { clearedBy: ["unmanaged-domain-cleared", "forgotten"], anySubject: false },
};
