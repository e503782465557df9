// Package backend runs scenario scripts on real daemons in one process.
//
//	scenarios.Drive ──► pool ──► member ──► daemon.Run ◄──► memnet (links between members)
//	 (phases, judge)     ▲                      │     ◄──► machine (hypervisor, guests, clients, disks)
//	                     └──── observer ◄── daemon.Hooks
//
// The daemons get the engine timing that scripts are written for, and commands through the operators' API. Everything waits on
// channels and timers, so a run takes real time in a program and virtual time in a testing/synctest bubble.
//
// The goroutine that calls Run owns the pool and its members. Daemons and operators reach it through the agenda. The observer
// and each process's controls have their own mutexes, which are never held while waiting. The package opens no socket, and
// writes only below a temporary folder.
//
// # Verdict
//
// A run passes if the clients' histories are linearizable, no guest finds its memory or disk inconsistent, no daemon ends by itself,
// the pool converges, and every expectation holds. Each point of a recovery copy must be the disk after a prefix of the guest's
// completed writes. A start from that copy may lose only the rest, and a failback nothing. The simulator's other monitors do not run
// here.
//
// The order of goroutines varies, so a seed does not repeat a run exactly. In real time, a busy computer can make a daemon miss a
// script's time limits.
//
// # Differences from real hosts
//
//   - The engine has the timing that scripts are written for: it suspects a member after 400 ms instead of 2 s. TCP's timeouts shrink
//     by the same factor.
//   - A daemon that a script takes down for 300 ms is heard again after 300 ms, so it starts one heartbeat earlier.
//   - slow links get 19 times the script's bandwidth, because a write carries 4 KiB here and 64 bytes in the simulator.
//   - Clock faults and slow-cpu affect only the engine. old-daemon restarts today's daemon.
//   - Sites and policy lines become a file for apply, and "on auto" asks place. The daemons measure a host's memory, and its VMs have
//     balance=on.
//   - The journal for a recovery copy holds 256 writes, and a recovery test takes 700 ms. The writes of a VM with a recovery copy
//     cannot be compressed.
//   - mtbf goes straight to the engine, because the API has no such operation.
//   - A guest has one disk of 1 MiB, one NIC, and one disk request at a time. Its memory sets the duration of the first copy and what
//     its domain takes on such a host, and dirties is ignored.
//   - The lease has the script's times. An expired watchdog cuts the power, and the backend itself gives the notice reset. The shared
//     disk reports a second writer, and gives up a destroyed guest's request after 500 ms.
//   - Changes to folders, and the small files beside the journal, are durable at once.
package backend
