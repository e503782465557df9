// Package claim records which devices and files of this host Holdfast may write to, and is the only way to write to them (R11).
//
// A path proves nothing, because devices are renamed and reused. So each disk of each copy has a Claim, with its one owner and an
// identity that survives renaming. The Table of all claims is on the system disk, apart from the control log, so that a log which
// was overridden cannot revive one.
//
//	             protect, config             the copy is opened          the copy has left this host
//	no claim ─────────────────► Reserved ─────────────────────► Held ──────────────────────────────► HandedBack
//	                                                            │  ▲                                     ▲
//	                    it has left, with data that only it has ▼  │ it is in sync again                 │
//	                                                            Kept ────────────────────────────────────┘
//
// All writing, deleting and renaming goes through an Access, and so through Access.authorize. That lets a write pass only if three
// things agree: the claim, the device that is at the path now, and the control log. This package knows nothing of the log. Its caller
// compares the two, and then calls Admit. TestOnlyClaimsWrite in xen fails for code that takes another way.
//
// All methods may be called from any goroutine. Only those that say so do no I/O, and may be called in the daemon's loop.
package claim
