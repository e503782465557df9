// Package transparent lets a Linux guest resume in a twin although it never suspended itself.
//
// A guest that suspends itself rebuilds everything that it shares with the hypervisor and its backends when it resumes. One that was only
// paused expects all of that to be as it was. So the primary describes it with each checkpoint, and the twin rebuilds it at a failover:
//
//	primary: Source.Inspect                               twin: Target.Restore
//	  no vCPU holds this host's time (safepoint.go)         shared info and grant table (target.go)
//	  rings and event queues are consistent      ══════►    hypercalls that only a guest may make (stub.go, bind.go)
//	  the setup is as described (describe.go)               frontends, backends and watches (devices.go, watches.go)
//	                                                        the clock moves to this host's time (clock.go)
//
// Every address in the guest comes from its kernel's own tables (kernel.go), and is physical by the time it is sent. The twin knows
// nothing about kernels. Nothing is ever written into a running guest, and all that is read from one is untrusted.
//
// The package neither stops nor resumes a guest: that is for packages capture and twin. docs/dev/transparent.md has the reasons for each step.
package transparent
