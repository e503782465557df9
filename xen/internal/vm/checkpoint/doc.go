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
package checkpoint
