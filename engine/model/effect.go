package model

// EffectKind says what a runner has to do.
type EffectKind uint8

// What the engine asks of its runner. The comment names the fields that each effect uses besides After. If an event
// answers the effect, the comment says so (→). It also says when the effect is performed, and what the runner does if
// it fails.
//
// Package runner has the order in which effects are performed. The runner goes on to the next effect of the same VM
// when this one is performed. An answer may come much later.
//
// To give up means that the runner ends the daemon, which is started again. To the engine that is a crash between two
// effects, and the next life recovers from every such crash. To give up is right wherever the engine could not know
// that something was not done. If only the plug of one VM failed, EventInterrupted does the same for that VM alone.
const (
	// EffectWake: deliver EventWake at At. It replaces the instant asked for before.
	// Performed when the timer is set. If it fails: give up.
	EffectWake EffectKind = iota + 1
	// EffectPersist: append Record to the node's durable store → EventPersisted when it is durable. ID is the record's
	// number in this life: 1, 2, 3 and so on. The record need not be durable before an effect waits for it (After).
	// Performed when it is appended. If that fails, or making it durable: give up.
	EffectPersist
	// EffectSend: send Message on Link. Checkpoints, writes, copies and read answers travel with their data. The runner
	// finds the data by the message's fields.
	// Performed when the message is in the link's queue; nobody waits for the link. If it fails, or the queue is full:
	// drop it.
	//
	// A MsgCheckpoint reaches the partner's engine when the partner's runner has all of the checkpoint. The data goes
	// before it in numbered parts. The partner's runner confirms them, and each confirmation is worth an EventProgress.
	//
	// The engine sends the message again when there was no progress for a while. Then the runner sends only the parts
	// that lack, on Link. After an EffectPass of VM the runner ends what is still on its way of a checkpoint, because
	// nobody waits for it. If two checkpoints are unacknowledged, the partner's engine hears of them in order.
	EffectSend
	// EffectNotify: tell people and metrics of Notice.
	// Performed when it is queued for them. If it fails: try again, in its own time.
	EffectNotify

	// EffectStart: boot VM from this host's disk copy as Gen → EventStarted. A new plug holds its output. First end the
	// operations under way on the copy; each may have happened or not.
	// Performed when those have ended and nothing of an earlier instance is left.
	// If it fails: FlagError; a remnant may stay until EffectDestroy.
	EffectStart
	// EffectActivate: run VM as Gen from the checkpoint Epoch held here → EventStarted. A new plug holds its output.
	// First drop the held disk writes of later epochs and end the operations under way on the copy.
	// Performed as EffectStart.
	// If it fails: FlagError. Keep the checkpoint until the instance runs, because the engine asks for it again.
	EffectActivate
	// EffectDestroy: destroy the instance of VM, or what is left of one, also of a creation under way. Drop its
	// buffered output. With an ID → EventDestroyed, when nothing is left and no operation of the instance can reach the
	// storage any more.
	// Performed when nothing of it can leave the plug any more.
	// If it fails: try again until nothing is left. A later EffectStart or EffectActivate of VM waits for that.
	EffectDestroy
	// EffectAdopt: from now on the running instance of VM belongs to Gen. If it is suspended, or about to be for a
	// final capture, let it run.
	//
	// FlagOn: the node begins to serve an instance of an earlier life, or of a history that an override discarded. Tell
	// again of every request and all output that the guest waits for (EventRequest, EventOutput), also if this life was
	// told before. EffectPass or EffectDrop follows, so that no old mark is left in the plug.
	// Performed when the guest runs, and a later life would find the instance with Gen.
	// If it fails: destroy the instance and say EventDied.
	EffectAdopt
	// EffectPrecopy, with FlagOn: copy the memory of VM to Node for Session while the guest runs → EventPrecopied.
	//
	// The first round copies all pages. Each further round copies those that changed since the one before began. A
	// round is the last one if it leaves so little that the guest can be stopped for it. It also is if it is hardly
	// smaller than the one before.
	//
	// The data goes in numbered parts as with EffectSend: first on Link, and what lacks there on the other availability
	// link. Each confirmation is worth an EventProgress with Epoch 0.
	// Performed when changed pages are being recorded.
	// If it fails, or the partner's runner begins a new life: EventPrecopied with FlagError.
	//
	// Without FlagOn: end that; the partner is of no use. No event answers. EffectDestroy and the end of the daemon end
	// it too. The partner's runner keeps what came of a Session until EffectDiscard.
	// Performed when nothing more is sent. If it fails: give up.
	EffectPrecopy
	// EffectCapture: suspend VM, stage the pages and the state that changed since the capture before, let it run again
	// unless FlagFinal → EventCaptured. The guest works until it stands still, and the engine hears of its requests. Of
	// those that it makes when it runs again the engine hears after EventCaptured.
	// The plug gets the mark Epoch while the guest stands still, unless everything passes by then: to the kernel's plug
	// that would be the command to hold. FlagFull: the checkpoint completes the first copy. Its pages are those that
	// EffectPrecopy left, and output passes. FlagOn: the checkpoint before is still unacknowledged. The runner keeps it, and
	// its EffectSend and EffectRelease may come at any time during this capture.
	// Performed when the guest is asked. If it fails: let the guest run and answer with FlagError; if the guest cannot go
	// on: destroy it and say EventDied.
	EffectCapture

	// The plug is the kernel's sch_plug, or behaves like it. It counts packets and remembers one mark. A second mark
	// before a release makes it forget how many packets came before the first, and so many stay behind for good. It
	// cannot take a mark back. The engine sees to it that each mark is released, passed or dropped before the next one.
	// Only a runner that says FlagOn in EventCaptured gets a second mark. Its plug keeps both, and releases the older one first.
	// A runner may treat a mark that its plug has no room for as a failure of the plug.

	// EffectHold: the plug of VM holds output until released ("block"). To a plug that holds already this is one more
	// mark. That happens only where EffectPass or EffectDrop comes before the next release.
	// Performed when nothing that the guest says from now on leaves. If it fails: give up.
	EffectHold
	// EffectPass: the plug of VM lets everything go, held output first, and forgets its mark ("release_indefinite").
	// Performed when the kernel has the command. If it fails: give up.
	EffectPass
	// EffectDrop: put a new plug, which holds, in the place of the plug of VM. Drop what the old one held, and count it
	// as dropped. At no moment may output pass.
	// Performed when the new plug holds. If it fails: give up.
	EffectDrop
	// EffectMark: everything in the plug of VM so far belongs to Epoch or earlier ("block").
	// Performed when the mark is set. If it fails: give up.
	EffectMark
	// EffectRelease: let the output of VM up to the plug's oldest mark go ("release"). Epoch is what was acknowledged. The
	// mark is of that epoch or an earlier one. Without a mark nothing goes.
	// Performed when the kernel has the command, so that no later mark can come before it. If it fails: give up.
	EffectRelease
	// EffectAnnounce: attach VM's address to this host's own guest network and tell the switches.
	// Performed when it is attached.
	// If it fails: try again until the next effect about VM's traffic. The engine repeats it too.
	EffectAnnounce
	// EffectVia: send and take VM's guest network traffic over the links by way of Node.
	// Performed when the guest's traffic goes there. If it fails: as EffectAnnounce; packets are lost meanwhile.
	EffectVia
	// EffectForward: attach VM's address to this host's guest network, and carry its traffic for Node, which runs it
	// (FlagOn). Without FlagOn: stop that.
	// Performed, and if it fails: as EffectVia.
	EffectForward

	// EffectSeal: make the received checkpoint (VM, Gen, Epoch) and the held writes up to Seq one unit → EventSealed.
	// FlagDurable: by then these writes must be durable, and all that were applied to the disk before.
	// Performed when it has begun. If it fails: FlagError.
	EffectSeal
	// EffectApply: merge the sealed checkpoint Epoch into the image of VM and write its held writes to the disk →
	// EventApplied.
	// Performed when everything that follows on the image and on this copy finds it done.
	// If the disk refuses the writes: FlagError. They stay where they are. Until the disk takes them every operation on
	// this copy fails, and so do EffectSeal, EffectOpen and EffectActivate.
	// If the image cannot take the pages: give up, because half a checkpoint makes it void.
	EffectApply
	// EffectDiscard: forget image, first copy, checkpoints and held writes of VM, also those that an EffectSeal made durable.
	// Performed when a later life would not find them either. If it fails: give up.
	EffectDiscard

	// EffectOpen: end the operations under way on this host's copy of VM's disk, recover and open it → EventOpened with
	// ID. First apply what a recovery journal has sealed, and what an EffectSeal of an earlier life made durable. What
	// an EffectSeal of this life made durable stays as it is.
	//
	// Gen is the generation in which this host became a home of VM, 0 for its creation. The runner keeps it with the
	// copy. A copy that was made for an earlier generation is void: all its extents are marked. Its data and its record stay.
	// A copy for a later generation says that this node does not know the newest configuration yet: FlagError.
	//
	// FlagLost: the copy may differ from the other one anywhere, whatever its own records say. Before the answer, record
	// durably that it is lost and that all extents are marked.
	// Performed when the operations before have ended. If it fails: FlagError.
	EffectOpen
	// EffectTrust: the pool counts on this host's copy of VM again. What it lost before is no longer of interest.
	// Performed when a later life would not say FlagLost for that. If it fails: give up.
	EffectTrust
	// EffectIntent: record extents as about to be written, durably → EventIntent with ID. They are First to Last, or
	// those in Data (bitmap) if there is any. The effect names only the extents that it changes, so that the cost of a
	// write does not depend on the size of the disk.
	// Performed when it has begun. If it fails: FlagError; they may be recorded or not.
	EffectIntent
	// EffectForget: clear the extents in Data as recorded by what came before this effect, answered or not. Do it in
	// your own time, and never clear what a later EffectIntent records. The extents go to the change record first.
	// Performed when its place in that order is certain.
	// If it fails: leave them recorded; they are copied once more than needed.
	EffectForget
	// EffectDisk: perform IO of the guest of VM on the local copy → EventDisk with ID. FlagRemote: what is to be
	// written arrived in the MsgReadDone that answered request ID of Session. FlagFinal, with a flush: the VM is about
	// to move here, so check also that the copy takes a durable write, without changing its data. FlagHold, with a
	// flush: it fails if any flush has since the copy was opened, and the next one without the flag still reports that.
	// Performed when it has begun; the engine keeps apart what must not meet. If it fails: FlagError. So do the next
	// four.
	EffectDisk
	// EffectDiskCopy: perform the write that arrived as (VM, Session, Seq) on the local copy → EventDisk with ID.
	EffectDiskCopy
	// EffectDiskRead: read for the peer Node its request ID into the answer to come → EventDisk with ID. FlagFull: for copying.
	EffectDiskRead
	// EffectExtentRead: read extent Count for copying → EventDisk with ID.
	// EffectExtentWrite: write extent Count durably → EventDisk with ID. Its data arrived in the MsgCopy or MsgReadDone
	// with the ID Seq of Session. Other messages about the extent may have come before and since, also with what it was
	// earlier. FlagUnsure: only those parts of which the copy does not know what was written there.
	// Either effect may have Parts in Data, and is then about those alone. That needs mirror.Config.BlockSectors.
	EffectExtentRead
	EffectExtentWrite
	// EffectDiskHold: keep the write that arrived as (VM, Session, Seq) in memory for Epoch.
	// Performed when it is kept. If it fails, for want of memory: give up; the primary goes on without this host.
	EffectDiskHold
	// EffectComplete: tell the guest of VM that its request IO is done (FlagError: failed).
	// Performed when the guest can see it. If it fails the instance is gone, and nothing is to be done.
	EffectComplete

	// EffectErase: this host had nothing of VM to keep in Gen. Forget the copy that was made for an earlier generation,
	// and a recovery copy, with all that belongs to it. Stop to carry VM's traffic.
	// A runner that keeps records deletes the copy only if mirror.Gate accepts Proof, or else the record of a copy in sync, which
	// the runner fetches itself. If not, it keeps the copy → EventKept.
	// Performed when no later effect can find them, or the copy is kept.
	// If it fails: leave the rest; each life of the engine asks for it again.
	EffectErase

	// EffectWatchdogNext: start, or start again, the next timer of the host's hardware watchdog. It resets the host in
	// Count milliseconds of the hardware's own clock. The guard, if there is one, goes on. ID is the number of the
	// round. Package lease has the bookkeeping (lease.Timers).
	// Performed when the timer runs. If it fails: give up; the guard resets the host.
	EffectWatchdogNext
	// EffectWatchdogKeep: the next timer becomes the guard; then the old guard is stopped.
	// EffectWatchdogOff: stop both.
	// Performed when the hardware has stopped them. If it fails: give up; what still runs resets the host, which is safe.
	EffectWatchdogKeep
	EffectWatchdogOff

	// EffectShipKeep: keep the data of the guest's write IO as ID, for a copy at another place.
	// Performed when it is kept, whatever becomes of the guest's own. If it fails: give up.
	EffectShipKeep
	// EffectShipDrop: the data kept as ID is not needed any more. It cannot fail.
	EffectShipDrop
	// EffectShipRead: read extent Count, keep it as ID → EventDisk with ID.
	// Performed when it has begun. If it fails: FlagError.
	EffectShipRead
	// EffectChanged: take the extents in Data out of the copy's change record. EffectForget puts extents there, out of
	// the write intent, and so does EffectExtentWrite. Both do it durably.
	// Performed when its place among those is certain.
	// If it fails: leave them; they are shipped once more than needed.
	EffectChanged
	// EffectRecoveryOpen: end the operations under way on this host's recovery copy of VM. Drop the part of its journal
	// that is not sealed, and apply the part that is → EventRecoveryOpened with ID. From then on the copy belongs to
	// another history than the VM's own copies: put every extent into its write intent, durably.
	//
	// Gen is the generation since which this host has the recovery copy. The runner keeps it with the copy. No
	// EffectErase of an earlier generation may touch the copy. A later EffectOpen takes it over, unless that is for
	// a generation after Gen. If the copy was made for a later generation, do none of this: FlagError, as by EffectOpen.
	// Performed when the operations before have ended. If it fails: FlagError.
	EffectRecoveryOpen
	// EffectRecoveryStore: append what arrived as (VM, Session, Seq) to the recovery journal.
	// Performed when it is behind what was stored before. If it fails: answer the next EffectRecoverySeal with FlagError.
	EffectRecoveryStore
	// EffectRecoverySeal: make the journal up to Seq durable as one unit → EventRecoverySealed. The unit is the point
	// Epoch of the history Gen, made by a primary in the generation ID.
	// Performed when it has begun. If it fails: FlagError.
	EffectRecoverySeal
	// EffectRecoveryApply: write the sealed part of the journal, up to Seq, to the copy in its order. Make the copy
	// durable, then drop that part → EventRecoveryApplied. The runner can begin it again at any moment.
	// Performed when it has begun. If it fails: FlagError.
	EffectRecoveryApply
	// EffectRecoveryDrop: drop the part of the journal that is not sealed.
	// Performed when no later EffectRecoverySeal can include it. If it fails: as EffectRecoveryStore.
	EffectRecoveryDrop
	// EffectTestStart: run VM from a snapshot of its recovery copy, without any network → EventTested with ID.
	// Performed when the snapshot is taken. If it fails: FlagError.
	EffectTestStart
	// EffectTestStop: end that and drop the snapshot.
	// Performed when it has begun. If it fails: try again until nothing is left; a later EffectTestStart waits for that.
	EffectTestStop
	// EffectShutdown: ask the guest of VM to power itself off → EventDied with FlagOff. If it does not, EffectDestroy follows.
	// FlagOn: the VM is to be booted again. The effect and its flag are remembered before the guest is asked: see EventInstance.
	// Performed when it is asked. If it fails: leave it at that.
	EffectShutdown
	// EffectLetGo: what this host has of VM belonged to a VM that is not Holdfast's any more. That holds if it was
	// made for a generation up to Gen. Leave its disk as it is, under a name that no effect about VM uses, and forget
	// the rest. Each life of the daemon may be asked for it again.
	// Performed when no later effect about VM can find them. If it fails: each life of the engine asks for it again.
	EffectLetGo
	// EffectExtentSum: read all of extent Count, and make a sum of it → EventDisk with ID. It is compared with that of the other copy, so
	// every runner makes the same of the same data. FlagFinal, only after a result with FlagFull: both copies had the sum Seq, so store
	// the checksums that the extent lacks if it still has that sum.
	// Performed when it has begun. If it fails, or the copy finds that the data are wrong: FlagError.
	EffectExtentSum
	// EffectRecord: store Copy as the record of this host's open copy of VM → EventRecorded with ID. Only a runner that has given a
	// record in EventOpened gets it. For such a runner, EffectExtentWrite and EffectRecoveryStore have a Proof, and fail unless
	// mirror.Gate accepts it.
	// Performed when the record is durable, or the disk has not answered for the I/O timeout. With FlagOn, no other effect depends on it.
	// If it fails: FlagError, and without FlagOn those two effects fail until a record is stored. After an EventClosed it may get no answer.
	EffectRecord
	// EffectLease: the output of VM, including what waits, needs no release until Count microseconds after the newest EffectMark was
	// begun. Node has granted that. The lease must end in time even if the runner does not run. It also ends with Count 0, and with
	// EffectHold, EffectPass, EffectDrop and EffectDestroy. The runner renews it with an EventOutput. The plug has no mark if Count is set.
	// Performed when the plug follows it. If it fails, or the runner has no leases: output waits for barriers.
	EffectLease
	// EffectWithdraw: delete the tickets that went with earlier acknowledgements of VM; see MsgAck → EventWithdrawn with ID.
	// Performed when this host's kernel answers no question of theirs that arrives from now on. If it fails: give up.
	EffectWithdraw
)

var effectNames = [...]string{
	EffectWake: "wake", EffectPersist: "persist", EffectSend: "send", EffectNotify: "notify",
	EffectStart: "start", EffectActivate: "activate", EffectDestroy: "destroy", EffectAdopt: "adopt",
	EffectCapture: "capture", EffectHold: "hold", EffectPass: "pass", EffectMark: "mark",
	EffectPrecopy: "precopy", EffectDrop: "drop",
	EffectRelease: "release", EffectAnnounce: "announce", EffectVia: "via", EffectForward: "forward",
	EffectSeal: "seal", EffectApply: "apply", EffectDiscard: "discard", EffectOpen: "open", EffectTrust: "trust",
	EffectIntent: "intent", EffectForget: "forget", EffectDisk: "disk", EffectDiskCopy: "disk-copy",
	EffectDiskHold: "disk-hold", EffectDiskRead: "disk-read", EffectExtentRead: "extent-read",
	EffectExtentWrite: "extent-write", EffectComplete: "complete",
	EffectShutdown: "shutdown", EffectLetGo: "let-go",
	EffectErase: "erase", EffectWatchdogNext: "watchdog-next", EffectWatchdogKeep: "watchdog-keep", EffectWatchdogOff: "watchdog-off",
	EffectShipKeep: "ship-keep", EffectShipDrop: "ship-drop", EffectShipRead: "ship-read", EffectChanged: "changed",
	EffectRecoveryOpen: "recovery-open", EffectRecoveryStore: "recovery-store", EffectRecoverySeal: "recovery-seal",
	EffectRecoveryApply: "recovery-apply", EffectRecoveryDrop: "recovery-drop",
	EffectTestStart: "test-start", EffectTestStop: "test-stop", EffectExtentSum: "extent-sum", EffectRecord: "record",
	EffectLease: "lease", EffectWithdraw: "withdraw",
}

func (k EffectKind) String() string { return name(effectNames[:], int(k)) }

// RecordKind says what a Record holds.
type RecordKind uint8

// The records of a node's durable store. A store is the fold of its records in
// the order in which they were persisted.
const (
	// RecordBase replaces every record persisted before; a runner may drop what precedes it.
	RecordBase RecordKind = iota + 1
	// RecordState is the control log's term, vote and commit.
	RecordState
	// RecordEntries are control log entries; they replace entries of the same or higher index.
	RecordEntries
)

// FormatVersion is the first byte of each Record's Data and rises with each incompatible change.
const FormatVersion = 1

// Record is one entry of a node's durable store.
type Record struct {
	Kind RecordKind
	Data []byte
}

// Effect is one thing to do.
type Effect struct {
	Kind EffectKind
	// After is the number of the newest record that the effect relies on. The runner may perform the effect once that
	// record is durable, and with it all before. 0: the effect relies on no record of this life.
	After   uint64
	Link    Link
	Flags   Flags
	Node    NodeID
	VM      VMID
	Count   uint32
	Gen     Gen
	Epoch   Epoch
	Session uint64
	Seq     Seq
	ID      uint64
	At      Time
	IO      IO
	Message Message
	Record  Record
	Notice  Notice
	Data    []byte
	Copy    *CopyRecord
	Proof   *Proof

	First, Last uint32 // extents
	// Run lets the runner go on after the extent Count, up to so many extents in all. Event.Run says how far it came:
	//   - EffectExtentRead and EffectExtentSum: so many are holes, including the first. The data and the sum are that one's.
	//   - EffectExtentWrite, whose data are zeros: so many are written.
	// An EffectExtentSum with FlagFinal stores the checksums of those that are still holes. A runner may ignore all this, and say 0.
	Run uint32
}

// Intent returns the extents that an EffectIntent is about, of a disk with n of them. ok is false if it is not about
// such a disk.
func (e *Effect) Intent(n int) (intent Bitmap, ok bool) {
	if e.Data != nil {
		return ParseBitmap(e.Data, n)
	}
	if e.First > e.Last || int(e.Last) >= n {
		return nil, false
	}
	intent = NewBitmap(n)
	for x := e.First; x <= e.Last; x++ {
		intent.Set(x)
	}
	return intent, true
}

// Effects collects effects in the order in which they must be performed. It is
// reused from step to step.
type Effects struct{ List []Effect }

// Add appends one blank effect of the given kind and VM and returns it to be filled in. The
// pointer is valid until the next call.
func (e *Effects) Add(kind EffectKind, vm VMID) *Effect {
	n := len(e.List)
	if n < cap(e.List) {
		e.List = e.List[:n+1]
		e.List[n] = Effect{}
	} else {
		e.List = append(e.List, Effect{})
	}
	f := &e.List[n]
	f.Kind, f.VM = kind, vm
	return f
}

// Send appends an EffectSend and returns its message to be filled in. The link
// is chosen by the node when the step ends.
func (e *Effects) Send(kind MessageKind, to NodeID, vm VMID) *Message {
	f := e.Add(EffectSend, vm)
	f.Message.Kind, f.Message.To, f.Message.VM = kind, to, vm
	return &f.Message
}

// Notify appends an EffectNotify.
func (e *Effects) Notify(kind NoticeKind, vm VMID, node NodeID) *Notice {
	f := e.Add(EffectNotify, vm)
	f.Notice.Kind, f.Notice.VM, f.Notice.Node = kind, vm, node
	return &f.Notice
}

// Reset empties the list and keeps its memory.
func (e *Effects) Reset() { e.List = e.List[:0] }
