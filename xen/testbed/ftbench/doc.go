// Package ftbench measures the checkpoint pipeline without Xen. "make ft-bench" runs it, and README.md has the method.
//
//	benchmark ──► process a: daemon, guests, clients ══ TLS on loopback ══► process b: daemon, twins
//	          ──► process w: the witness
//	          ──► references: memcpy, a bare TLS stream, QEMU's multifd migration
//
// Each row of the table gets a new pool, whose processes own the guests and their counters. The benchmark only starts them and reads
// the counters. It uses nothing but the daemon's exported API and the hypervisor interfaces, and never fails because of a figure.
// All of its code is in test files.
//
// The guest switches between two prepared memory images, so its own work adds neither CPU time nor latency. A row is measured for at
// least 3 s and three checkpoints, after a warm-up. It fails unless the twin's memory equals the guest's at the end, and in one page of
// every checkpoint.
package ftbench
