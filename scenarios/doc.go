// Package scenarios runs scenario scripts and judges what happened. A Backend is what they run on. Run is the
// simulator's, and Drive does the same with any Pool, such as one of real daemons.
//
//	script ──► World: pool, VMs, clients ──► run with faults ──► heal everything ──►
//	    convergence within its budget ──► clients end ──► every key is read once ──► verdicts
//
// The result says pass only if all of this holds: no monitor of the world saw a rule broken, and every client history
// is proven linearizable. Every VM came back to its level, and every expectation of the script was met. The package
// draws no conclusion of its own about what is safe. It collects those of sim, of reports/check and of the script.
package scenarios
