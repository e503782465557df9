// Package campaign runs many random plans of faults and counts what came of them.
//
//	plan of seeds ──► swarm: script ──► scenarios.Run, guarded by contract, watched by marks ──► trial
//	                       one goroutine per job, one world per goroutine                          │
//	   campaign.json, page, failing scripts ◄── reports.Campaign ◄── tally, in the order of seeds ◄┘
//
// What a campaign concludes depends on its plan and on this program. It does not depend on the number of jobs, on the
// machine, or on whether it was interrupted and resumed. Trials are tallied in the order of their seeds. What it
// keeps does not grow with the number of seeds.
//
// Before the first seed the canaries run: worlds with a known fault in the simulated runner,
// which must fail in the expected way. If one passes, the monitors or the checks of this program
// are dead and the campaign is invalid.
//
// A trial that fails is run a second time from its script alone, without contract. The campaign keeps that script: the
// plan as it happened, not as it was drawn.
//
// The report counts how often each fault coincided with each stage of a VM, because a campaign says nothing about combinations that
// never occurred. A quarter of the plans use the daemon's epoch timing. Epochs overlap except in two seeds of eight: with a multiple of
// 8 the setting is off, and with the seed before it one host's plug holds only one mark.
package campaign
