package model

import (
	"encoding/binary"
	"slices"
)

// Branch names a stretch of a disk's history: the writes from the moment at which one copy went on alone, up to the next such
// moment. It is what DRBD calls a data generation.
type Branch struct {
	// Gen is the generation in which it began.
	Gen Gen `json:"generation"`
	// ID is never used again.
	ID uint64 `json:"id"`
}

// MaxHistory is how many branches a copy remembers. A copy whose newest branch is not among them cannot be proved obsolete, so those that
// other copies are known to have are kept longest; see CopyRecord.Positions.
const MaxHistory = 48

// CopyRecord says what a disk copy holds (R11). It is stored with the copy's data, so it stays true when the control log is
// overridden, restored or lost. A record is never changed once it is part of an event or an effect.
type CopyRecord struct {
	// Origin is the identity of the VM's disks. The runner draws it when it first protects them, and every resync passes it on.
	// It is 0 for disks that a release without records protected.
	Origin uint64 `json:"origin,omitempty"`
	// Foreign says that another member made the copy, perhaps of another pool, and that this pool has not used it since.
	Foreign bool `json:"foreign,omitempty"`
	// Partial says that the copy is no state that the disks ever had: its first copy or a resync is incomplete.
	Partial bool `json:"partial,omitempty"`
	// History are the branches, the newest first. The copy has every acknowledged write of each, up to where it left it; see Forks.
	// It is empty for a new copy, and for one that a release without records has written to since. Older branches may be left out.
	History []Branch `json:"history,omitempty"`
	// Private says that no other copy was given the newest branch, so writing alone needs no new one.
	Private bool `json:"private,omitempty"`
	// Since is the generation before which History is not known, because a release without records took part.
	Since Gen `json:"since,omitempty"`
	// Chosen is the generation in which an operator chose this history, and gave up what the copies on the hosts Over had besides.
	Chosen Gen     `json:"chosen,omitempty"`
	Over   NodeSet `json:"over,omitempty"`
	// FailedBack says that this choice was a fail-back, which loses nothing. RewoundBefore is then what Rewound was before it. An
	// earlier release drops both, so that a choice of its own counts as a loss.
	FailedBack    bool `json:"failedBack,omitempty"`
	RewoundBefore Gen  `json:"rewoundBefore,omitempty"`
	// Positions say how far the copies on some hosts are known to have come. They prove nothing: they only choose the branches that a
	// full History keeps, so that a copy can be recognized however long its host was away.
	Positions []CopyPosition `json:"positions,omitempty"`
	// Progress says how far the copy has come in the newest branch. It begins at FirstProgress, and rises while the guest writes.
	// It is 0 if an earlier release has written the record. Common is the highest that both homes are known to have stored.
	Progress uint64 `json:"progress,omitempty"`
	Common   uint64 `json:"common,omitempty"`
	// Forks say where the history left some of its branches, the newest first.
	Forks []Fork `json:"forks,omitempty"`
	// Unheard are the hosts that were silent when this copy was written to, and have not been in touch since. CutOff are those of them
	// that were silent while this host did not hear most voters. Both describe this very copy, so they are not passed on.
	Unheard NodeSet `json:"unheard,omitempty"`
	CutOff  NodeSet `json:"cutOff,omitempty"`
}

// FirstProgress is the Progress with which a branch begins.
const FirstProgress = 1

// Newest returns the newest branch, or the zero Branch.
func (r *CopyRecord) Newest() Branch {
	if len(r.History) == 0 {
		return Branch{}
	}
	return r.History[0]
}

// Rewound returns the last generation in which an operator's choice may have taken acknowledged writes back, or 0.
func (r *CopyRecord) Rewound() Gen {
	if r.FailedBack {
		return r.RewoundBefore
	}
	return r.Chosen
}

// Branched returns the record of the copy when it goes on alone in a new branch.
func (r CopyRecord) Branched(b Branch) *CopyRecord { return r.BranchedByChoice(b, NoNode) }

// BranchedByChoice is Branched for the copy on a host that an operator has chosen, although it may lack acknowledged writes.
func (r CopyRecord) BranchedByChoice(b Branch, host NodeID) *CopyRecord {
	if len(r.History) == 0 {
		r.Since = b.Gen
	}
	r.addFork(b.Gen, host)
	r.History, r.Private = slices.Concat([]Branch{b}, r.History), true
	r.Progress, r.Common = FirstProgress, 0
	for len(r.History) > MaxHistory {
		r.ForgetBranch()
	}
	return &r
}

// ForgetBranch removes the branch that is least needed from a history that has several.
func (r *CopyRecord) ForgetBranch() {
	i := r.leastNeededBranch()
	r.History = slices.Concat(r.History[:i], r.History[i+1:])
}

// Encode returns what other members are told of the record. It is a list of base-128 varints: Origin, Partial, Since, Chosen,
// Over, the number of branches, and each one's Gen and ID. The number of positions follows, and each one's Host and Gen; then 1 and
// RewoundBefore after a fail-back, or else 0; then Progress, Common, the number of forks, and the fields of each in their order.
// Earlier releases end after the branches, the positions or RewoundBefore. Later versions may append more.
func (r *CopyRecord) Encode() []byte {
	var b []byte
	partial := uint64(0)
	if r.Partial {
		partial = 1
	}
	for _, v := range [...]uint64{r.Origin, partial, uint64(r.Since), uint64(r.Chosen), uint64(r.Over), uint64(len(r.History))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, branch := range r.History {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(branch.Gen)), branch.ID)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Positions)))
	for _, p := range r.Positions {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.Host)), uint64(p.Gen))
	}
	if r.FailedBack {
		b = binary.AppendUvarint(b, 1)
		b = binary.AppendUvarint(b, uint64(r.RewoundBefore))
	} else {
		b = binary.AppendUvarint(b, 0)
	}
	for _, v := range [...]uint64{r.Progress, r.Common, uint64(len(r.Forks))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, f := range r.Forks {
		for _, v := range [...]uint64{f.From, uint64(f.Gen), f.Progress, f.Common, uint64(f.ChosenOn)} {
			b = binary.AppendUvarint(b, v)
		}
	}
	return b
}

// ParseCopyRecord reads what Encode wrote. It returns nil for anything else.
func ParseCopyRecord(b []byte) *CopyRecord {
	ok := true
	next := func() uint64 {
		v, size := binary.Uvarint(b)
		if ok = ok && size > 0; ok {
			b = b[size:]
		}
		return v
	}
	r := &CopyRecord{Origin: next(), Partial: next() != 0, Since: Gen(next()), Chosen: Gen(next()), Over: NodeSet(next())}
	branches := next()
	for range min(branches, MaxHistory) {
		r.History = append(r.History, Branch{Gen: Gen(next()), ID: next()})
	}
	var positions uint64
	if len(b) > 0 {
		positions = next()
	}
	for range min(positions, maxPositions) {
		p := CopyPosition{Host: NodeID(next()), Gen: Gen(next())}
		ok = ok && p.Host <= MaxNode
		r.Positions = append(r.Positions, p)
	}
	if r.FailedBack = len(b) > 0 && next() == 1; r.FailedBack {
		r.RewoundBefore = Gen(next())
	}
	var forks uint64
	if len(b) > 0 {
		r.Progress, r.Common, forks = next(), next(), next()
	}
	for range min(forks, maxForks) {
		f := Fork{From: next(), Gen: Gen(next()), Progress: next(), Common: next(), ChosenOn: NodeID(next())}
		ok = ok && f.ChosenOn <= MaxNode
		r.Forks = append(r.Forks, f)
	}
	if !ok || branches > MaxHistory || positions > maxPositions || forks > maxForks {
		return nil
	}
	return r
}

// Proof is the evidence on which data of a copy is to be overwritten, zeroed or deleted. mirror.Gate judges it.
type Proof struct {
	// Host has the copy, and Copy is its record from before anything was destroyed.
	Host NodeID
	Copy *CopyRecord
	// Source is the record of the copy that takes its place; nil: that one's host runs a release without records.
	Source *CopyRecord
	// Confirmed says that an operator has accepted the loss of this very copy.
	Confirmed bool
	// InSync says that the copy is in sync, so that a damaged extent gets the contents that it should have.
	InSync bool
	// Added says that it is about the space that growth adds to a device. Offline says that the device may have had that space
	// while the VM was off, which is when people may write to it from dom0.
	Added, Offline bool
	// Incomplete says that a copy which takes this one's place is not known to have every block, readable.
	Incomplete bool
}
