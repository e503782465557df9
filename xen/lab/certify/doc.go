// Package certify runs scenario scripts on the lab's real Xen hosts, and judges what can be seen from outside.
//
//	script ──► Supported ──► Run: calibrate, protect, clients, actions, heal, converge, last reads ──► judge ──► Result
//	                          │
//	             Driver: a way to protect a VM (Holdfast; nothing, xl remus, a watcher over DRBD)
//
// A script is the one that the simulator runs, unchanged. Before anything happens Supported says whether driver and lab
// can do all of it. If not, it refuses the script with the first thing they cannot do, and never leaves anything out
// silently.
//
// Only the simulator sees the rules R1 and R3 to R8 by themselves, so they cannot be judged here. Only Holdfast's own
// daemon tells the stages of a VM and its notices. A script that demands what cannot be judged is refused. The report
// of a run says which rules nobody looked at.
//
// Scripts have one VM on two hosts, and may use "at" with faults of power, CPU, network, daemon, toolstack, guest and disk. With the
// driver holdfast, they may also use the stages of writes, resyncs, checkpoints and decisions, and the commands migrate, maintain,
// resume, clear-faults, override and force-start.
//
// # Time
//
// Emulated hosts are slow, and slower while the computer does other things. Calibrate measures how slow, at the beginning of each
// run, as one factor. The script's clock runs slower by it: a second of the script takes that many real seconds. All
// that the script says is in its own time: instants, durations of faults, bounds of expectations, delays of links,
// and the rate of its clients. Reports of a run give times on the script's clock as well; Result.Real has those of the real one.
// Hosts that are much slower at the end than at the beginning explain why something came late, which is then not judged.
//
// # What is seen
//
// Clients see answers. reports/check judges their history, and their pauses give the recovery time. The network sees
// from which host's port the guest's frames come, and who answers when its address is asked for. dom0's toolstack says
// where a domain of the VM runs. Two hosts that run it at the same time, and both answer, are both sides alive.
//
// Clients try to connect twice a second. At the end they read every key, and the script fails if that takes more than 3 s. A run is
// inconclusive if it missed only time limits while the hosts slowed down by more than a factor of two. It is a crash if a host failed
// to start, reset itself, or computed wrong results.
package certify
