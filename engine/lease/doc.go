// Package lease lets a host run a VM whose disk is shared storage. Such storage cannot tell an old instance from a new
// one. So the new one must not begin before the old one is known to have stopped. Everywhere else in the engine only
// the log decides what is true. Here time does (R8), and the package exists to keep this place small.
//
// # The machines
//
// A Holder decides for one host that runs such VMs. It works in rounds:
//
//	          begin: start the next timer,              log has committed the renewal,
//	          THEN propose a renewal to the log         nothing here is another host's by then
//	idle ─────────────────────────────────► asking ───────────────────────────────────► held
//	 ▲                                       │  ▲       the next timer becomes the guard,   │
//	 │ not granted in time and               │  │       the old guard is stopped            │
//	 │ no instance here: all timers off      │  └───────────────────────────────────────────┘
//	 └───────────────────────────────────────┘           Every later: begin the next round
//	    (with an instance: a new round; the guard goes on counting and resets the host)
//
// The two timers are the host's hardware watchdog. Whichever of them ends first resets the host, so that every instance
// on it stops. Renewing a lease never extends a running timer. The host starts another one before it asks, and stops
// the old one only when the answer has come.
//
// So the host never lives longer than Config.Timeout after the start of the last renewal that was granted. That holds
// whatever happens between two instructions of the daemon, for however long. The hardware's own clock measures it;
// nobody reads a clock of the operating system for that.
//
// A Claim is what a successor does. The log tells it that the VM is its own from now on, and that nobody can grant the
// old holder another renewal. From then on it waits for Config.Wait of its own clock. The old holder's word that its
// instance is gone ends the wait at once.
//
// Timers is for runners: it says which of two hardware timers to start and to stop.
//
// Only the daemon feeds the watchdog, because only it knows whether the lease was renewed. The renewal is a log entry, which the log
// orders against a Claim. Acknowledgements from a majority would not do, because a voter that has not yet applied a Claim would still
// acknowledge. The watchdog resets the whole host, because destroying only the domain would leave its requests in flight in dom0.
//
// An owner also waits after the VM was switched on or taken over by an override, because a Claim may have preceded that.
//
// # The bound
//
//	Wait ≥ (Timeout + Margin)·(1+ρ)/(1−ρ)
//
// ρ is Config.Drift: the bound of the drift of the watchdog's clock, and of the successor's, against true time.
//
// With the defaults, a Timeout of 5 s, a Margin of 500 ms and a drift of 1 %, the wait is 5.6 s. The daemon's 30 s and 5.5 s make it
// 36.2 s.
//
// Proof: let c be the moment at which the log committed the Claim. The holder stops an older timer only if its renewal precedes the
// Claim in the log. It started the remaining timer before it proposed that renewal, and so before c. That timer therefore resets the
// host before c + Timeout/(1−ρ), and Margin later none of its writes can reach the storage. The successor applied the Claim after c,
// and its wait lasts at least (Timeout + Margin)/(1−ρ) in true time. TestBoundIsTight shows that a shorter wait is unsafe.
//
// # Assumptions
//
// If one of these fails, two instances may write to the disk. TestSharedAssumptions in package scenarios violates each in turn.
//
//   - The watchdog measures Timeout to within ρ.
//   - An expired timer resets the machine. A loaded crash kernel would start instead, while the disk controllers keep writing.
//   - The successor's clock drifts by at most ρ. The engine detects jumps of more than two heartbeats, and Margin covers one shorter
//     jump.
//   - A last write arrives within Margin.
//   - An operator who forces a start is right that the holder is down.
//
// # On a host with Xen
//
// A runner there needs
//   - both watchdog timers of dom0: xen-watchdog.service and the module xen_wdt each take one;
//   - watchdog_timeout=3 and cpufreq=xen:performance on Xen's command line, so that Xen notices within 4 s a
//     processor that hangs. Less than 3 resets busy hosts;
//   - a Margin of 5.5 s: those 4 s, 1 s for Xen's last words on a serial console, 500 ms for writes on their way.
package lease
