// Package campaign runs random plans of faults and operators' commands on real daemons, in virtual time.
//
//	seed ──► Draw ──► Plan ──► Run ──► world ──► command line ──► daemons ◄──► memnet, storage, hypervisor/memory
//	                   ▲                 │                           ▲
//	                 Reduce            ledger ◄──── guests ── NBD ───┘
//
// A plan is text with one step in each line, and any subset of its steps is a plan too. The guests write blocks that are unique, so the
// ledger can find each write again on the hosts' disks and in what a later guest reads. The verdicts rest on that, and never on what a
// daemon believes. The daemons are asked only to find out what they claim, and which host a step means by "db.primary".
//
// A world runs in a testing/synctest bubble. Its mutex owns all its state, and is never held while waiting. The order of goroutines
// varies, so a plan need not fail in every run.
package campaign
