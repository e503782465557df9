// Package policy decides where VMs may be and where they should be. It is pure arithmetic over a View:
// the hosts, the homes of the VMs, and the Rules that people stated.
//
//	            ┌── Place:  homes for a VM, or why there are none   (admission, third homes)
//	Rules ┐     │
//	      ├ View ── Broken: what does not hold at present           (notices)
//	VMs   ┘     │
//	            └── Plan:   the next move that mends or balances    (one at a time)
//
// # What holds
//
// Room: a VM's memory is reserved on both of its homes, not only on the one that runs it. VMs of level none have
// nothing to go on with, and reserve nothing. So a host that has room for what is placed on it still has room after any
// other host was lost. The same holds after any VM changed sides, so a failover breaks nothing. A host without a stated
// capacity takes everything.
//
// Apart: VMs of a group have different primaries; with ApartHomes no home of one is a home of another. A
// failover may break the former, because the VM goes where its copy is. Place therefore avoids, where it has
// a choice, homes with which the loss of one host would break it.
//
// Sites: the second home of a VM is on another site than its primary, or on the same. It holds for both
// directions, so a failover cannot break it.
//
// Rules are kept even if a VM stays exposed because no host obeys them. A copy next door does not serve people who ask
// for one on another site. But rules never stop a VM that runs, nor keep it from going on where its copy is. Promotion
// and start ask nobody here.
//
// # How places are chosen
//
// Several homes may keep all rules. The policy prefers the ones with the fewest pairs that one loss would bring
// together. Then it takes the least loaded primary (memory used or reserved, then number of copies, then number), then
// the least loaded second. Equal views give equal answers on every member.
//
// The package knows nothing of time, messages, disks, or who is alive: callers say among which hosts to look.
//
// # What the engine does with it
//
// The log rejects homes that violate a rule, and reports the obstacle on each host. After a rule has been violated for mend-after, the
// pool moves one VM or second copy at a time, and only while all other VMs are redundant. It never reboots a VM to satisfy a rule. A
// second copy also moves when the loads of two hosts differ by more than a quarter of their capacity, which the daemon allows only for
// VMs with balance=on. If one site has half of the voters, the leader exchanges one of them for a host of a split pair at another site.
//
// A VM gets a new second home when the current one has been unusable for rehome-after or leaves the pool, or when an operator or a rule
// requires it. The old copy is dropped first, so the VM has one copy in the meantime. No write intent is kept for a host that was
// dropped while it was down, so its copy is of no use when it returns.
package policy
