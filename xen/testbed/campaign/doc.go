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
// varies, unless a Runner runs the plan in a program that was built with the overlay of seededruntime.
//
// # What is checked
//
// Each guest reads its disks when it starts. About once a second it then writes a unique block, flushes, and replies to a client. The
// write counts when that reply leaves the host, so an ft failover may take back only what no client has heard of. The last write of a
// clean shutdown counts when stop returns.
//
//   - lost: every such write, or one that replaced it, is on some host: in a disk, or in the journal of a copy that is in sync. So is
//     what an administrator wrote from dom0. A write belongs to one disk of one VM, and no other guest may overwrite it. A foreign
//     file, which is no VM's, keeps its name and every byte. A complete copy that the pool replaces stays until the new one is in sync,
//     and leave does not succeed before that.
//   - stale: a guest that replies, and a backup, has all those writes of its VM. No guest runs on a partial copy, or reads corrupt or
//     discarded data.
//   - A guest that replies has all that was acknowledged under its VM Generation ID, even if an operator has given that up. The ID
//     stays unless an operator has chosen other data, or overridden quorum.
//   - two-instances: a guest does not reply after its successor has.
//   - redundant: a probe waits until a member says REDUNDANT, and then cuts the power of a host. Within a minute every VM replies
//     again, without a reboot if it is at level ft or ran elsewhere, and a stopped VM can be started. A plan that ends redundant gets a
//     last probe if it has had none, or if a VM is off.
//     A block that is bad in only one copy can be read. At the end, the copies of a running VM are equal.
//   - stuck: after the faults, the pool becomes redundant with all guests replying. Otherwise each VM that is down or has one copy has
//     a to-do that would help it: one about its copies or its hosts, and not about a fault that has ended. A renamed device that
//     has an identity needs none.
//   - untrue: a VM that nobody has removed is in status or in a to-do. forget and delete do not name another VM's disk as a leftover.
//     delete names each copy that it keeps, and forget where the newest data are, unless they are on the VM's own volume.
//   - The outcome of each operation is true. One that succeeds has had its effect on guests, machines, disks or the log. Unless
//     something has disturbed it, one that is refused or fails has not, and none is cancelled or of unknown outcome. That is not
//     checked while a brain may be split. At the end, a member that lists one as running without a cause is stuck.
//   - A scheduled backup is complete and not stale, retention loses none that it has to keep, and a redundant pool is not stuck
//     without the next one.
//   - A snapshot is checked when its folder gets its name, as a power cut would leave it. Its disks are one state of its guest, with
//     all that was acknowledged before its operation and nothing from after its instant. The next guest to answer has all of that.
//     Its manifest and disks have the same bytes on every host, for good. Once it was listed, some host has it until it is deleted,
//     expires or loses its last disk. It never counts as a copy of its VM. A clone and a stored backup are such a state too.
//   - No status names a host that never had a snapshot. At the end it names exactly those that have it, every in-sync host does, and
//     nothing is left of one that was deleted, has expired or was never finished, or on a host that its VM has left.
//     One of a VM that the pool has lost needs a to-do.
//   - After a revert, or a restore from a destination, a guest finds exactly the old disks or the new ones, and the new ones if it has
//     succeeded. The old ones are in a snapshot, unless --discard-present was given. No write that it has undone is in a later guest,
//     in a copy that is in sync, or in a recovery copy beside a newer one.
//   - harmed: migrate, maintain, leave and fail-back get a dry run first, unless a fault is recent. A guest that it says migrates
//     live is neither shut down nor booted, and keeps its memory, even if another machine fails before the switch. No other guest is
//     destroyed before it has shut down. That holds until the next fault or command.
//   - A silent fault that is the only fault of a redundant pool is an incident. Every member reports it 4 s after its evidence has
//     expired according to health.Table, blames nothing else, and does not say REDUNDANT if a VM depends on the component. Guests
//     answer if their level covers the fault, and none is rebooted, moved or redirected unless the fault calls for that. After the
//     fault, the pool recovers by itself. Among other faults, probes wait for that same time, and then cut the power as usual.
//   - No guest resumes on a processor that lacks one of its features. At the end, no member reports a component that works.
//   - A qualification leaves no VM, domain, file or mute, unless the pool lacks quorum or has lost both hosts of the run. A machine
//     that is reinstalled may keep the files that it had.
//   - A block that has rotted in a copy or a snapshot stays intact on some member, and no guest, clone, snapshot or backup gets it
//     wrong. A revert keeps every block intact in its snapshot. At the end each guest can read all its data, and if the daemons
//     scrub, no bad block is left in a snapshot or in the copies of a running VM. One that such a copy reports is always repaired.
//   - The command scrub succeeds only when those in the copies that it names are repaired, and finds no damage before a fault.
//   - If a power cut or a failed flush voids the checksum of a wrong block that another copy in sync has intact, a guest gets it only
//     at level ft, or if the other host is late or does not recognize a device without an identity. Images of that guest may have it
//     too. A to-do then names the good one.
//   - history: at the end, members that reach each other tell the same incidents and periods. A VM is not up while its guest tries in
//     vain to reply, or it has none, and not down while it replies. Both hold to 3 s, and after a silent fault of its port or its QEMU
//     to the age of that evidence too. An outage that a fault has caused is in an incident, which says truly whether the VM has rebooted.
//     Nothing is unplanned without a fault. Each acknowledged write that a later guest lacks is in the span of a loss. No loss is
//     reported without an operator's choice, an override or a damaged block, nor for a span of which the VM has every write.
//   - crash: no daemon ends by itself, panics or hangs.
//
// These are the exceptions:
//
//   - A write is not required after a reinstallation, an image or the reuse of a volume has destroyed the last disk that had it durably.
//     The target of an unfinished resync does not count, if the write was made after it had left the in-sync set.
//   - force-start, fail-over and keep-copy give up the writes that the chosen copy lacks, discard-copy those of that copy which the
//     VM's own lacks, and restore and delete all of them. A command that says that nothing was changed gives up nothing.
//     A guest that was given up runs on while its host is cut off, and a backup to a file there needs only that guest's writes.
//     What it writes after the command is not given up: that must be kept, and named in a to-do.
//   - After declare-dead or restore-unnoticed, a VM may run on either side of a split brain. That ends 4 s after all members are back
//     and no command is pending. Until then guests and backups need the writes that were in every copy, and while the other machines
//     stay off also all later ones. The writes of both sides must still be kept, and a to-do must say that a VM runs without some,
//     unless only a machine that is no member has them. Once all members are back, an image of a VM that is off needs those of every
//     copy in sync.
//   - If the only copy in sync of a VM returns from an image that is too young for the log to reveal it, that VM may run without the
//     later writes, unless its recovery copy has counted some and can be reached. Those that a disk still has must be kept, and named
//     in a to-do.
//   - A write that only a restored host had, in a volume that is newer than its records, may be kept as a saved version of its block.
//     If it contradicts the restored checksum it cannot be told from rot, and needs no to-do.
//     A VM that is started from such a volume need neither reply nor have equal copies while both its hosts report a block that they cannot read,
//     and another copy is kept or an operator has last chosen the restored one. At level none, the report of its only host is enough.
//     While only that copy is in sync, a backup may list the blocks as lost that were written between the image and the restore.
//   - The cancellation of a rollout that has meanwhile become complete may succeed, if it says that none is under way.
//   - A probe waits 4 s after a fault and 1 s after a command, because members need time to learn of them. While a host has a fault
//     that shows only on use, such as a failing disk or a kernel that was removed while its daemon ran, it cuts no power, and demands
//     only that the VMs reply. A guest at level none whose host is unplugged or has a failed disk only has to keep running.
//   - The links of a host that neither votes nor mirrors a running VM over that network carry few heartbeats, so their evidence
//     lasts for 20 s.
//   - A guest that has died with its QEMU counts as running for the outcome of an operation until its domain is destroyed, or the
//     evidence expires. A migration gets no such allowance for a twin that died before the guest was suspended.
//   - A guest that hangs on an unreadable block, or on a device without an identity that is not recognized, cannot shut down. So stop
//     and start may keep waiting if to-dos report both.
//   - After an incident with a power cut, a device without an identity may need an operator, as after any other power cut.
//     The scrub need not repair a recovery copy on such a device while a to-do says that it is not recognized.
//   - The history may call a time unknown in which a daemon has ended. That is up to 10 s if no voter or partner that heard it has outlived
//     it, or if it returned within 3 s. It is longer only if the machine was reinstalled or restored before the next daemon, or if its
//     guest on shared storage can run on. If that daemon had run for less than 4 s, its time and the outage before it may be wrong.
//     It may also call a time unknown in which the port of a host on the guests' network has a fault, or in which a guest that
//     has booted on a rotted block gets occasional I/O errors and never replies.
//     If the VM's other home loses its daemon before probes have shown the port's repair, that time may last until it returns, but for at
//     most 20 s, and then for a few seconds more.
//   - In a pool with far members, it may report a machine that never returns 20 s late.
//   - It may call a VM up while such a port keeps its carrier and drops frames, if the VM's other home has no daemon to probe it.
//   - It may report the copy on a drive that was replaced at any later time, because a VM that is off does not open it.
//     It may report a copy again if its VM is switched on, has not replied since the last fault, and still does not.
//   - It may leave out a VM that was removed, and that only one side of a split brain has. Where both sides serve a VM, the
//     pauses between their replies are no outages.
//   - It may miss replies in the last second of a daemon. An I/O error for a block that has rotted ends a wait, as a reply does.
//     So does a slow answer to one of the four requests around a discard, after a block has rotted.
//   - It need not name the writes of a VM that was removed while its host was cut off, as a loss of the next VM with that name.
//   - If a VM boots without a command after a machine has returned from an image, the history need not name a write that this has
//     destroyed, that only the restored host had, that the image is too young to reveal, or that is on a device which is not recognized.
//     Nor need it name one that the VM has again after a split brain. The loss of a VM that is down at the end may be undecided.
//   - No traffic is redirected through a remote host, which has no replication link.
//   - A block rots only if another host has it intact, and only after the pool has had 5 s at rest to make checksums. Wrong data is
//     taken back only if it loses its checksum while no other copy in sync has the block, because nothing can reveal it then. The guest
//     writes back a block that the pool has saved in a file.
//     While a copy that is in sync has rot, a probe cuts only its host's power. There is no probe while only a host
//     that is down or cannot read its disks has a block, and a to-do reports the damage.
//   - During a fault, leave need not wait for the successors of a host that the pool had replaced before the command.
//   - probe-now does not wait for the last command. A VM that this command moves or changes may be rebooted, and may stay down if
//     the pool gave up its second copy after the status was asked for.
//   - declare-dead is skipped unless the silent members are off, or its host is isolated and the pool has no shared storage. A copy is
//     changed from dom0 only while status shows its VM as off. Nobody overrides quorum while a host may not know that its reused volume
//     was handed back.
//
// Two canaries have a fault that the checks do not know of, and must fail. The report also counts the situations in marks.go.
//
// # Plans
//
//	pool a b c:remote w:witness
//	define db a vol1
//	a$ protect db ft --from db.cfg --boot
//	any$ migrate db &
//	wait 12ms
//	power-off db.second tear
//	finish
//	heal
//	probe db.primary
//
// A member may have traits, in this order. With :reflinks
// its files can share blocks. With :serial or :anonymous its volumes stand for block devices with or without serial numbers, which
// cannot. With :holes its files show their holes, and all volumes of the pool have 12 MiB, most of them empty.
// :remote is at another site, and :witness is no host. Above 200, every fifth seed has silent faults, and the one after it
// has rot and finite space. Those that end in 3 or 8 have unnoticed restores, and starts beside a host that is only cut off. Even seeds
// without silent faults have snapshots. Those that end in 4 or 9 have slow disks, and multiples of 7 have holes.
// Above 4000, multiples of 3 give a running guest a disk or a NIC.
//
// HOST$ runs a command of holdfast there, in the background if it ends with &. The operator presses Ctrl-C after 13 s, or 45 s in an
// upgrade. A host is a member, any, or the one that is now a VM's primary, second or recovery host, is spare (it has no copy), has a kept
// copy that waits for a choice, has a replaced one that is still needed, or was its origin. A step that does not apply is skipped. In a command,
// b.former is the name that b had before it was reinstalled, and @FILE is the path of a file. A FILE is a volume, db.volume for the one
// that db was defined with, or a path such as copies--db--data in the folder for copies. db.operation is the ID of the newest
// operation on db. os.image is the name os.iso of one of the pool's images, whereas os.iso is the path of a file. db.snapshot and
// db.backup are the newest snapshot and stored backup of db, vault.folder is a folder for the destination vault, and
// pool.key is the file of a recovery key.
//
//	wait TIME, finish, interrupt      let time pass; wait for the commands in the background; press Ctrl-C in them
//	latency TIME TIME                 that of links, and of disks
//	slow-disk HOST TIME               from now on its disk needs that long for each scattered write; heal does not end it
//	congest-disk HOST TIME            that disk is busy with other writes for so long, and no VM may lose a copy or move
//	power-off HOST lose|keep|tear     cut the power, and choose the fate of unflushed writes
//	power-on HOST, lose-site HOST     restore it; cut the power of all but that host
//	kill HOST                         kill the daemon, which restarts after 100 ms
//	kill-and-hold HOST                the same, until start-daemon HOST
//	cut HOST HOST, isolate HOST       faults of the links, as is slow-links
//	disk-errors HOST, disk-full HOST  faults of its disks
//	no-domains HOST, no-kernel HOST   it cannot create domains, which it can foresee only with no-kernel
//	reboot VM, heal, probe HOST       the guest reboots; all faults end; see above
//	settle, probe-now HOST            wait until the members know of all that has happened; probe without that
//	unplug HOST                       pull the cable of its guests' network
//	scrub                             daemons that start from now on compare their copies every 5 s
//	await-snapshot                    wait until a command in the background has stored one on its first host
//	busy VM TIME                      its guest writes about every 20 ms for that long, without waiting for replies
//	discards                          guests discard from now on
//	corrupt VM one|both KIND          the guest's next block becomes wrong or unreadable; it reads and rewrites that
//	cold-data, read VM                guests no longer write the first three slots of a disk; the guest reads those
//	rot VM HOST copy|snapshot N KIND  slot N goes bad in the host's copy or in the newest snapshot, and nobody reads it
//	rot-and-cut VM HOST together|late slot 2 goes bad there, and both homes lose power; the other one may return late
//	rot-map VM HOST header|bits KIND  that part of the copy's map of holes goes bad
//	free-space HOST SIZE              that much is left in its folder for copies
//	crash-after-rename HOST           reset it before its next rename is durable
//	define VM HOST FILE               prepare data for protect, if the file is free; define-at does not ask
//	add-volume VM HOST VOLUME         the same for config --add-disk, and export VM for import
//	use VM HOST FILE, share VM VOLUME prepare protect for a file as it is, or for a volume on shared storage
//	xl-create VM, xl-destroy VM       start a guest that was defined; end it unless the pool has taken it
//	truncate-export VM                damage the file for import
//	reuse HOST FILE                   make it a foreign file, if it is free; fill does not ask
//	swap HOST FILE FILE               two devices of a machine that is off exchange names, or one gets a new name
//	replace-drive VM                  its host reboots with a blank block device in place of its volume
//	exists HOST FILE                  fail unless it does
//	only VM HOST FILE, list HOST      fail if the file has writes of another VM; trace whose writes each file has
//	save HOST                         take an image of the system disk
//	revert HOST state|all             switch off and put it back, with all also the folder for copies
//	restore-image HOST state|all      the same once the pool is able to detect that, and switch on
//	restore-unnoticed HOST PARTS      cut all power, put back state, all, or volumes too, and switch only that host on
//	edit VM HOST                      change a copy from dom0
//	extend VM blank|filled            enlarge the VM's own volume
//	reinstall HOST keep|wipe          replace the system disk, and keep the guests' disks or not
//	join HOST, new-package            invite the machine and join; install a new version everywhere
//	new-updates                       make updates pending on every machine
//	rejoin HOST                       join under the old name, with invite --replace
//	qualify HOST HOST restart|ha|ft   make the requests of holdfast qualify in the background; interrupt kills that
//
// No daemon is told of these faults. heal ends all but those of kill-qemu and change-cpu.
//
//	cut-lan HOST both|sending|receiving      its port on the guests' network drops frames, and keeps its carrier
//	restart-switch silent|carrier TIME TIME  all those ports fail for some time, and return at an interval
//	lose-packets                             all networks lose 1 %
//	kill-qemu VM HOST pv|emulated            of a guest or twin; only a guest with PV drivers runs on
//	hang-qemu VM HOST, hang-toolstack HOST   that domain, or any, cannot start
//	fail-disk HOST hangs|vanishes            the disk with its copies and volumes
//	boot-without HOST a1|management          reset it, and boot it without that address
//	change-cpu HOST fewer|original|more      reset it, and boot it with those features
//	await-rest                               wait until the next of these faults would be an incident
//	expect-report, expect-recovery           check the reports of the incident; heal, and check its end
//
// The daemons have their real timing, except that they replace a lost host or voter after 20 s, and wait 10 s at a cold start and
// before they move a copy for a policy. A guest writes only once it is protected. Changes to folders other than renames, and the
// small files in the state directory but the history and the pulse, are durable at once. An old member runs the current code, block
// devices are files, and no file system is ever checked with fsck. Reflinks take as much space as copies, so no plan reaches the limit
// for snapshots.
//
// The plans in testdata are regression tests. Each kind of step in one has to succeed, unless a comment such as "# refused: holdfast
// start" says that it must not. The comments "# never: RE", "# at most N: RE" and "# somewhere: RE" say how often a regular
// expression matches the trace. A test fails if a command that changes a pool is in no plan.
package campaign
