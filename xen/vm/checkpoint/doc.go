// Package checkpoint keeps a twin's memory equal to that of a running guest.
//
//	primary                                                          secondary
//	guest ──► Source: first copy, capture ──► replica.Sender ══► replica.Receiver ──► Standby: admit, hold, apply ──► twin
//	            ├── cold pages ahead, in a long epoch
//	            └── throttle, while the guest dirties too much
//
// Source and Standby belong to the node's loop. Everything that touches a domain runs on the VM's worker, in order with the
// creation and destruction of that domain. Which stream may write to a twin, and when a checkpoint is complete, is decided by
// runner.Checkpoints, as in the simulator. All memory comes from the VM's budget.Account.
//
// # Memory
//
// On the primary, a VM's share of the budget holds the delta cache and one checkpoint, with the small one that it may overlap. So
// it is about two and a half times the hot set. On the secondary, one half buffers checkpoints, and the other the disk writes that wait for them,
// with any excess in files. The side with less room sets the VM's checkpoint limit.
//
// The staging buffer grows before the guest is stopped, so only a sudden burst allocates during the pause. The engine gets
// EventCaptured as soon as the guest has resumed, so disk requests do not wait for encoding.
//
// # Cost
//
// A meter measures what the guest loses to pauses, to faults on the dirty log, and to the daemon's use of its processor (meter.go).
// That decides:
//
//   - whether a checkpoint cleans the log or leaves the hot pages in it (hot.go), and when pages are sent ahead (ahead.go);
//   - for how long a guest that is busy or in the middle of a burst of TCP data runs on before a checkpoint, and what
//     the engine is told of the cost of an epoch (pace.go);
//   - Status.SpeedShare.
//
// # Throttling
//
// Counting dirty pages pauses the guest. So the Source counts after half the time that the guest needs to reach the checkpoint limit,
// 2 to 50 ms, and only four times a second while the guest hardly runs. At seven eighths of the limit the next checkpoint is taken early, and at the
// limit the guest is paused until it can be taken. A checkpoint that fits neither the share nor the reserve is dropped, and the VM has
// one copy until the missing pages are resynced.
//
// A round of the first copy ends when the dirty pages exceed half of its size and half of the limit. From then on, the guest may dirty
// only one page for every four that are sent.
//
// A pause ends if the secondary acknowledges nothing for ack-timeout, or for 2 s during the first copy. If the daemon is killed, the
// next one ends it.
package checkpoint
