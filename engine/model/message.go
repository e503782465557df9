package model

// MessageKind says what a Message means.
type MessageKind uint8

// Messages between engines. The comment names the fields that each one uses
// besides From, To and Incarnation.
const (
	// MsgHeartbeat says that the sender lives, and what it knows:
	//
	//   - Seq: its number in the sender's incarnation, the same on all links (0: it has none).
	//   - Count: heartbeat intervals until the sender's next one.
	//   - Gen: the length of such an interval in microseconds, after an EventHeartbeatInterval (0: as configured).
	//   - Links: on which links the sender hears the receiver. Epoch: on which of them it hears the receiver badly or late.
	//   - Hears: which members the sender does not suspect. Session: which of them it hears badly.
	//   - Flags.
	//   - Position: the sender's durable control log position.
	//   - Subject and SubjectPosition: what the sender knows of another member's position. If the receiver asked, it is
	//     the receiver's own. EarlierIndex: a higher index that the subject had before the era of that position, or 0.
	//   - ID: the receiver's newest incarnation that the sender knows.
	//   - Data: the mirrored VMs of both whose effects wait for the sender's system disk, as varints. Earlier releases ignore it.
	MsgHeartbeat MessageKind = iota + 1
	// MsgControl carries a control log message in Data. Of one that the sender only passes on, Subject is the
	// author and ID the number of the author's incarnation.
	MsgControl
	// MsgReport tells the other home what the sender really holds of a VM:
	// VM, Gen (of the instance), Epoch (of the checkpoint held), Flags. FlagLost: the sender's copy has diverged.
	// FlagOff, only to a home that said so: the VM is off, and its guest has ended. FlagFull: the sender resyncs
	// the VM, which is off; FlagError: the sender has repeatedly failed to boot the VM, or its toolstack has failed.
	// While both copies are in sync, Seq is the CopyRecord.Progress that the sender has stored, and ID that of its branch.
	MsgReport

	// MsgCheckpoint announces a whole checkpoint that travelled with it: VM, Gen,
	// Epoch, Session, Seq (last disk write of the epoch), Count (pages),
	// Flags (FlagFull, FlagFinal, FlagDurable). FlagOn: it was captured while the one before was unacknowledged.
	MsgCheckpoint
	// MsgBarrier asks for leave to let the output before it go: VM, Gen, Epoch. Count asks for a lease of so many microseconds.
	// FlagOn, which the sender's runner sets, asks for tickets: see runner.Tickets. Earlier releases ignore it.
	MsgBarrier
	// MsgAck acknowledges a checkpoint or barrier, and with it all before: VM, Gen, Epoch. Count grants a lease.
	// FlagOn lets the sender's runner add tickets in Data, in place of the VM's earlier ones. They must not outlast the runner's incarnation.
	MsgAck
	// MsgRefuse says that a checkpoint, barrier or mirror message was not and will
	// not be accepted: VM, Gen (the newest the sender knows), Epoch, Session.
	MsgRefuse

	// MsgWrite carries one guest write: VM, Gen, Session, Seq, IO, Epoch and
	// FlagHold if it must wait for the epoch's commit. Count is how many extents after it should be marked too.
	MsgWrite
	// MsgFlush asks for everything up to Seq to be durable: VM, Gen, Session, Seq,
	// ID. IO.Disk limits that to one disk.
	MsgFlush
	// MsgMirrorAck: VM, Session, Seq (every write up to it is done), ID (flush
	// that is done, or 0). FlagOff asks the primary to trim the write intent, of which Data has the sender's (extent bitmap).
	// FlagOn passes on an EventDiskProgress: Epoch is its Duration in microseconds. Earlier releases ignore that.
	MsgMirrorAck
	// MsgRead asks for data: VM, Gen, ID, IO, FlagFull for an extent that is to be copied. MsgReadDone carries it: VM, ID, Flags
	// (FlagError, and FlagFull as it was asked).
	MsgRead
	MsgReadDone
	// MsgStable lets the receiver forget write intent: VM, Session, Seq (marks of later
	// writes stay), Data (extent bitmap).
	MsgStable

	// MsgResync opens a mirror session: VM, Gen, Session, and ID, the incarnation of the node that is to follow it; 0: not said. MsgIntent answers it with
	// what the target may have written since the copies were last equal: VM,
	// Session, Data (extent bitmap), FlagError if the copy is unusable. Count is 1 if the sender takes a MsgCopy with Parts.
	MsgResync
	MsgIntent
	// MsgCopy carries one extent to a stale copy: VM, Gen, Session, Count (extent), ID (of the EffectExtentRead, with whose
	// data it is sent as often as it takes), Parts. MsgCopied: VM, Session, Count, ID, Flags (FlagError).
	MsgCopy
	MsgCopied

	// MsgForward asks the receiver to carry the VM's network traffic (FlagOn) or to
	// stop: VM, Gen.
	MsgForward

	// MsgShipOpen asks a recovery copy to follow a stream: VM, Gen, Session (the stream), Epoch (history).
	// MsgShipState answers it: VM, Session, ID (the incarnation of the copy's host), Gen (history of the copy, 0: none), Epoch
	// (its newest point), Seq (received so far), FlagError if the copy is unusable.
	MsgShipOpen
	MsgShipState
	// MsgShipWrite carries a completed write of the guest: VM, Session, Seq, ID (kept data), IO. MsgShipExtent
	// carries a whole extent: VM, Session, Seq, ID, Count (extent).
	MsgShipWrite
	MsgShipExtent
	// MsgShipPoint says that the copy is consistent once it has everything up to Seq: VM, Session, Epoch (point), Seq.
	MsgShipPoint
	// MsgShipAck: VM, Session, ID (incarnation), Seq (everything up to it was received), Epoch (newest point that is durable).
	// It may pass on the Data of an EventScrub.
	MsgShipAck
	// MsgChanged lets the other home take extents out of its change record: VM, Session (of the mirror), Seq
	// (last write sent; extents of later ones stay), Data (extent bitmap).
	MsgChanged

	// MsgCommand passes an operator's command on to the host that can carry it out, until MsgAnswer comes. ID is the
	// sender's number of it, and Seq the receiver's incarnation that it is for. Session is how many milliseconds are left for
	// it. The command is in Count (CommandKind), VM, Subject (Node), Hears (Homes), Epoch (Level) and Gen (Expect).
	// Links is its Move.
	MsgCommand
	// MsgAnswer says what became of it: ID, Seq (the receiver's incarnation that had asked), Count (Code; 0: it is carried out), Data (the reason
	// in words). FlagOn: it is a move that has begun, and the outcome follows.
	MsgAnswer

	// MsgSum asks for the sum of an extent when every write up to Seq is on the disk: VM, Gen, Session, Seq, ID, Count (extent).
	// MsgSummed: VM, Session, ID, Seq (the sum), Flags (FlagUnsure as in EventDisk; FlagError: the copy cannot read all of it).
	// A MsgSum with FlagFinal has the agreed sum in Epoch: see EffectExtentSum. A MsgSummed without an ID passes on the Data of an EventScrub.
	// A MsgRead of an extent with FlagUnsure asks only for the blocks that match a checksum.
	MsgSum
	MsgSummed

	// MsgProbe asks the target of a planned move whether it can take the VM: VM, ID. MsgProbeAck says that it can: VM, ID.
	// With FlagUnsure it asks for the record of the receiver's copy instead, and the answer adds Gen and, if the copy is usable, Data.
	// Earlier releases ignore the flag.
	MsgProbe
	MsgProbeAck
)

var messageNames = [...]string{
	MsgHeartbeat: "heartbeat", MsgControl: "control", MsgReport: "report",
	MsgCheckpoint: "checkpoint", MsgBarrier: "barrier", MsgAck: "ack", MsgRefuse: "refuse",
	MsgWrite: "write", MsgFlush: "flush", MsgMirrorAck: "mirror-ack", MsgRead: "read",
	MsgReadDone: "read-done", MsgStable: "stable", MsgResync: "resync", MsgIntent: "intent",
	MsgCopy: "copy", MsgCopied: "copied", MsgForward: "forward", MsgShipOpen: "ship-open", MsgShipState: "ship-state",
	MsgShipWrite: "ship-write", MsgShipExtent: "ship-extent", MsgShipPoint: "ship-point", MsgShipAck: "ship-ack",
	MsgChanged: "changed", MsgCommand: "order", MsgAnswer: "answer", MsgSum: "sum", MsgSummed: "summed",
	MsgProbe: "probe", MsgProbeAck: "probe-ack",
}

func (k MessageKind) String() string { return name(messageNames[:], int(k)) }

// Flags qualify messages, events and effects.
type Flags uint16

// The flags. Each message, event and effect says which of them it uses.
const (
	// FlagFull: the checkpoint holds all pages rather than the changed ones; the read is of a whole extent.
	FlagFull Flags = 1 << iota
	// FlagFinal: the guest stays suspended; the secondary is asked to take over.
	FlagFinal
	// FlagDurable: the guest flushed during the epoch, or wants this write durable.
	FlagDurable
	// FlagHold: the write belongs to an open epoch.
	FlagHold
	// FlagError: it failed.
	FlagError
	// FlagOn: begin rather than stop.
	FlagOn
	// FlagInstance: an instance of the VM runs (or is suspended) here.
	FlagInstance
	// FlagCheckpoint: an acknowledged checkpoint of the VM is held here.
	FlagCheckpoint
	// FlagCannotRun: this home cannot run the VM; the other one should.
	FlagCannotRun
	// FlagNIC: the sender's guest network works.
	FlagNIC
	// FlagProbation: the sender's control log may have lost its end; it wants to
	// know what others remember of it.
	FlagProbation
	// FlagRemote: the data to write is what the other copy answered to a read.
	FlagRemote
	// FlagLost: the copy lacks something that it had called durable.
	FlagLost
	// FlagGone: the sender knows that it does not belong to the pool.
	FlagGone
	// FlagOff: the guest powered itself off. Of a heartbeat: the sender's machine is about to be switched off.
	FlagOff
	// FlagUnsure: it is about what a copy does not know to be as it was written.
	FlagUnsure
)

// Has reports whether all of want are set.
func (f Flags) Has(want Flags) bool { return f&want == want }

// Position is a durable place in the control log. The command is by Term, then
// Index: a member that is seen at a smaller position than before has lost a part
// of its disk.
type Position struct {
	Term  uint64 // highest election term persisted
	Index uint64 // last log entry persisted
}

// Before reports whether p is behind q in either respect.
func (p Position) Before(q Position) bool { return p.Term < q.Term || p.Index < q.Index }

// Max returns the higher term and the higher index of both.
func (p Position) Max(q Position) Position {
	return Position{Term: max(p.Term, q.Term), Index: max(p.Index, q.Index)}
}

// IOOp is what a guest asks of its disk.
type IOOp uint8

// The operations of a disk.
const (
	OpRead IOOp = iota + 1
	OpWrite
	OpFlush
)

// IO is one request of a guest to its disk. The data travels with the runner. The data of a write belongs to the
// operation (ID of EffectDisk, EffectShipKeep and MsgWrite) from the first effect that names it.
//
// The engine may send a MsgWrite again long after EffectComplete. By then the guest has given its own number to another
// request, and its memory has changed. So the runner keeps the data of the newest 512 writes of each VM. The engine can
// ask for no more.
type IO struct {
	ID     uint64 // the guest's own number of the request, unique until EffectComplete
	Sector uint64 // first sector
	Count  uint32 // sectors, at least 1 for reads and writes
	Op     IOOp
	FUA    bool // the write itself must be durable before it completes
	// Disk numbers the VM's disks from 1. A flush concerns only the writes with the same number. 0 stands for all disks.
	Disk uint16
}

// Extents returns the first and the last extent of size sectors, at least 1, that a read or write touches.
func (io *IO) Extents(size uint32) (first, last uint32) {
	n := uint64(size)
	return uint32(io.Sector / n), uint32((io.Sector + uint64(io.Count) - 1) / n)
}

// Message is what one engine tells another. A message may be lost, repeated,
// delayed and overtaken; a corrupted one never arrives.
type Message struct {
	Kind        MessageKind
	From, To    NodeID
	Subject     NodeID
	Links       uint8
	Version     uint8 // the newest protocol that the sender speaks; 0: the sender's runner has made the message
	Flags       Flags
	VM          VMID
	Count       uint32
	Incarnation uint64 // the number of the sender's incarnation
	Hears       NodeSet
	Gen         Gen
	Epoch       Epoch
	Session     uint64
	Seq         Seq
	ID          uint64
	IO          IO

	Position, SubjectPosition Position
	Data                      []byte // must not be changed after sending
	// Parts are those of the extent of a MsgCopy. Their data travel one after the other.
	Parts Parts
	// EarlierIndex goes with SubjectPosition: see MsgHeartbeat.
	EarlierIndex uint64
	// Sums go with a guest's data on real hosts. The engine sees neither.
	Sums []byte
	// Alone is for real hosts too: no other data are expected behind this write before its answer.
	Alone bool
	// Run is a number of extents from Count on, which are holes; see mirror/runs.go. A MsgCopy without data stands for so many, and a
	// MsgSum asks about at most so many. Their answers say for how many they hold. 0: it is about the extent Count alone.
	Run uint32
}

func name(names []string, i int) string {
	if i >= 0 && i < len(names) && names[i] != "" {
		return names[i]
	}
	return "unknown"
}

// Progress is how far the writes to a copy are done, from a message that says nothing else. The zero value: the message is another one.
type Progress struct {
	vm      VMID
	session uint64
	seq     Seq
}

// Progress returns what lets a sender leave the message out, if a later one waits behind it.
func (m *Message) Progress() Progress {
	if m.Kind != MsgMirrorAck || m.ID != 0 || m.Flags != 0 {
		return Progress{}
	}
	return Progress{m.VM, m.Session, m.Seq}
}

// Outdates reports whether p says all that an earlier one does.
func (p Progress) Outdates(earlier Progress) bool {
	return p.session != 0 && p.vm == earlier.vm && p.session == earlier.session && p.seq >= earlier.seq
}
