// Package health has the table of a member's components, and keeps the evidence that each of them works (R14).
//
//	sensors ──Report──► Monitor ──Faults──► package status, on every member ──► REDUNDANT, to-dos, events, alerts, doctor, metrics
//
// A sensor is the part of the daemon that exercises a component. It reports after each check, also if all is well. A check that
// hangs therefore needs no timeout: its evidence expires, and that is a fault too.
//
// Expired evidence only makes the pool report. Whatever redirects, moves or restarts a VM is up to the sensor, which must have
// seen the failure itself, because a busy host lets evidence expire as well.
//
// The package does no I/O and starts no goroutine.
package health
