package vm

import (
	"slices"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// record keeps the record of this host's copy true (R11); mirror.Gate says what it proves.
//
//	source   writes alone ─► a new branch, private ─► the target is complete ─► another, shared ─► MsgReport ─► Attach, when the target has answered
//	target   MsgResync passes the gate ─► first write: partial ─────────────────► takes the source's record, whole ─► MsgReport
//
// If the runner keeps no records, own stays nil, and nothing here has an effect.
type record struct {
	*common
	own *model.CopyRecord // the newest that the runner has, or was given

	storing uint64     // the EffectRecord that is not answered; 0: none
	retryAt model.Time // when to repeat one that failed; 0: none did

	wrote  bool          // a guest here has written since the newest branch began
	owes   bool          // the copy went on alone while it was closed
	over   model.NodeSet // the hosts whose copies gave way to it
	chosen model.Gen     // in which an operator chose the copy, until the runner has stored that
	// failedBack says that this choice was a fail-back.
	failedBack bool

	proof  *model.Proof // on which the present session, or stream, overwrites the copy
	joined uint64       // the session in which the record was shared, or taken

	// A recovery copy takes its source's record with a point.
	shipped   branchProgress    // at the source: the newest that went with one
	shippedAt model.Epoch       // and with which
	stream    uint64            // at the copy: the stream that was admitted; 0: none
	streamed  *model.CopyRecord // its source's newest record
	due       bool              // which the copy has yet to take

	positions positions
	progress  progress
	wroteAt   model.Time // when the copy last took a write of the guest; 0: not in this incarnation
}

// read takes the record that an opening has found.
func (r *record) read(ev *model.Event) {
	if ev.Copy == nil {
		return
	}
	r.own, r.storing, r.retryAt, r.stream, r.due = ev.Copy, 0, 0, 0, false
	r.positions.recall(r.own)
	r.progress.stored = progressOf(r.own)
	if r.copyTrust.Trust == Unrelated && !r.alone() && !ev.Flags.Has(model.FlagError) {
		r.store(model.CopyRecord{Partial: r.own.Partial}) // an operator has discarded its history
	}
}

// store has the record stored before the VM's later effects are performed. After storeInBackground, they do not wait.
func (r *record) store(next model.CopyRecord)             { r.storeWith(next, 0) }
func (r *record) storeInBackground(next model.CopyRecord) { r.storeWith(next, model.FlagOn) }

func (r *record) storeWith(next model.CopyRecord, flags model.Flags) {
	r.own, r.storing = r.positions.addTo(&next), r.node.Token()
	e := r.out().Add(model.EffectRecord, r.id)
	e.ID, e.Copy, e.Flags = r.storing, r.own, flags
}

// stored takes the answer to an EffectRecord, and reports whether it is the one that counts.
func (r *record) stored(ev *model.Event) bool {
	if ev.ID != r.storing {
		return false
	}
	failedBefore := r.retryAt != 0
	if r.storing, r.retryAt = 0, 0; ev.Flags.Has(model.FlagError) {
		r.retryAt = r.now().Add(r.Timing.RepairEvery)
		if !failedBefore && r.alone() {
			r.notify(model.NoticeDiskFault, r.Self).Detail = "the last copy in sync cannot write its record; until it can, no resync is completed"
		}
	} else {
		r.progress.stored = progressOf(r.own)
		r.forgetStoredChoice()
	}
	return true
}

// forgetStoredChoice waits for the runner, because the next opening reads the record anew, and a choice that it lacks would be lost.
func (r *record) forgetStoredChoice() {
	if r.storing == 0 && r.retryAt == 0 && r.chosen <= r.own.Chosen {
		r.chosen = 0
	}
}

// durable reports whether the runner has stored all that there is to record.
func (r *record) durable() bool { return r.storing == 0 && r.retryAt == 0 && r.chosen == 0 && !r.owes }

func (r *record) partial() bool { return r.own != nil && r.own.Partial }

func (r *record) alone() bool { return r.cfg.InSync == model.Nodes(r.Self) }

// follow notes an operator's choice of this copy. next is about to follow the known configuration; forced is the generation that
// a forced start from here was to make.
func (r *record) follow(next *pool.Config, forced model.Gen) {
	starts := next.Cause == pool.KindStart
	switch {
	case next.InSync != model.Nodes(r.Self):
		r.chosen, r.owes = 0, false
	case next.Cause == pool.KindFailBack, r.cfg.Recovery == r.Self,
		starts && (next.Gen == forced || next.Gen == next.HomeSince(r.Self)),
		starts && next.Gen == r.cfg.Gen+1 && !r.cfg.InSync.Has(r.Self):
		r.chosen, r.over, r.failedBack = next.Gen, next.Hosts(), next.Cause == pool.KindFailBack
		if r.failedBack { // it loses nothing, also of a home that is given up
			r.over |= r.cfg.Hosts()
		}
	}
}

// Rewound returns the origin of the copy here, and CopyRecord.Rewound with a choice that is yet to be recorded.
func (v *VM) Rewound() (origin uint64, in model.Gen) {
	r := &v.disk.record
	switch {
	case r.own == nil:
		return 0, 0
	case r.chosen > r.own.Chosen && !r.failedBack:
		return r.own.Origin, r.chosen
	}
	return r.own.Origin, r.own.Rewound()
}

// guestWrites comes before a mirror here takes a write.
func (r *record) guestWrites(m *mirror.Primary, isOpen bool) {
	if r.wrote = true; r.own != nil && !r.own.Private && m.Remote() < mirror.Joined {
		r.continueAlone(isOpen)
	}
	if isOpen {
		r.takesWrite()
	}
}

// continueAlone comes before writes are acknowledged, or output is released, that the other copy may lack.
func (r *record) continueAlone(isOpen bool) {
	if r.own == nil || !r.wrote || !r.alone() || r.own.Private {
		return
	}
	if r.owes = !isOpen; isOpen {
		next, _ := r.noteUnheard(r.branched()) // so that the next write need not wait for another record
		r.store(next)
	}
}

func (r *record) branched() model.CopyRecord { return r.branchedByChoice(model.NoNode) }

func (r *record) branchedByChoice(chosenOn model.NodeID) model.CopyRecord {
	r.wrote, r.owes = false, false
	own := r.own
	if r.mayHavePartedEarlier() {
		own = own.BranchedByChoice(model.Branch{Gen: own.Newest().Gen, ID: r.node.Session()}, chosenOn)
	}
	return *own.BranchedByChoice(model.Branch{Gen: r.cfg.Gen, ID: r.node.Session()}, chosenOn)
}

// mayHavePartedEarlier reports whether the record has yet to allow for an unconfirmed override. If the host was restored from an image,
// its copy parted from the other one when that was taken, and no write intent reaches back so far. A branch from before the override
// makes the next resync a full one (mirror.IntentSuffices).
func (r *record) mayHavePartedEarlier() bool {
	hasHistory := len(r.own.History) > 0 && !r.own.Partial
	return r.copyTrust.Unconfirmed && r.alone() && hasHistory && r.own.Newest().Gen.Era() < r.cfg.Gen.Era()
}

// share prepares the record for a copy whose resync is complete. The two begin a branch together. Otherwise neither could be told from
// an image of this host from the time when it was alone, or, if they are from before records, from each other.
func (r *record) share(session uint64) {
	// The other copy takes the record once in a session, so a later generation must not add to it.
	rejoined := r.joined != session && r.alone() && r.own.Newest().Gen < r.cfg.Gen
	if !r.own.Private && !rejoined && len(r.own.History) > 0 {
		return
	}
	wrote := r.wrote // the other copy may still miss writes that are in flight
	next := r.branched()
	next.Private, r.wrote = false, wrote
	r.store(next)
}

// servesAlone reports whether a guest on the other home runs on this copy alone, and the record does not say so yet. That home
// takes the record without asking, so each generation gets a branch.
func (r *record) servesAlone() bool {
	return r.alone() && !r.isPrimary() && r.own.Newest().Gen < r.cfg.Gen && !r.own.Partial
}

// hasNewPartner reports whether the newest branch is shared with a home that has been replaced. The writes that the new home gets must
// not count as part of it.
func (r *record) hasNewPartner() bool {
	partner := r.cfg.Partner(r.Self)
	shared := len(r.own.History) > 0 && !r.own.Private && !r.own.Partial
	return shared && r.alone() && partner != model.NoNode && r.own.Newest().Gen < r.cfg.HomeSince(partner)
}

// hasNewRecoveryCopy reports whether a recovery copy is to get a private branch that is older than it. The writes that it gets must not
// count as part of that branch, of which an image of this host believes that it has all.
func (r *record) hasNewRecoveryCopy() bool {
	private := r.own.Private && !r.own.Partial
	return private && r.alone() && r.cfg.Recovery != model.NoNode && r.own.Newest().Gen < r.cfg.History
}

// leavePrivateBranch comes before a guest boots from a copy that may have gone back in a branch which the recovery copy has too. If the
// count went on in that branch, it would overtake the recovery copy's, and nothing would show any more that they have parted.
func (r *record) leavePrivateBranch() {
	if r.own.Private && r.own.Newest().Gen < r.cfg.Gen {
		r.store(r.branched())
	}
}

// update records what is due while the copy is open.
func (r *record) update() {
	inSync := r.own != nil && !r.own.Partial && r.cfg.InSync.Has(r.Self)
	if inSync && !r.own.Private {
		r.positions.shared(r.cfg.InSync, r.own.Newest())
	}
	switch own := r.own; {
	case own == nil:
		r.chosen = 0
	case own.Partial && r.cfg.InSync.Has(r.Self) && len(own.History) == 0 && own.Since != 0 && r.chosen == 0:
		r.store(model.CopyRecord{Since: own.Since}) // a source without records has completed the resync
	case r.chosen > own.Chosen && !own.Partial:
		chosenOn := r.Self
		if r.failedBack { // it lacks nothing, even if the progress that it was told of is not the last
			whole := *own
			whole.Progress = 0
			r.own, chosenOn = &whole, model.NoNode
		}
		next := r.branchedByChoice(chosenOn)
		next.FailedBack, next.RewoundBefore = r.failedBack, 0
		if r.failedBack {
			next.RewoundBefore = own.Rewound()
		}
		next.Chosen, next.Over, next.Foreign = r.chosen, r.over, false
		r.store(next)
	case r.owes:
		r.store(r.branched())
	case r.servesAlone():
		next := r.branched()
		next.Private = false
		r.store(next)
	case r.hasNewPartner(), r.hasNewRecoveryCopy(), r.mayHavePartedEarlier():
		r.store(r.branched())
	case r.retryAt != 0 && r.storing == 0 && r.now() >= r.retryAt:
		r.storeInBackground(*own)
	case r.positions.unstored && inSync && r.durable():
		r.store(*own)
	case !own.Partial:
		r.forgetStoredChoice() // the log was replayed
	}
	if inSync && r.durable() && !r.own.Unheard.Empty() {
		r.forgetHeard()
	}
	r.lookAgain(r.retryAt)
}

// take makes the record that of a copy which has just become equal to a source; nil: that one keeps no records.
func (r *record) take(source *model.CopyRecord) {
	if source == nil {
		source = &model.CopyRecord{Since: r.cfg.Gen}
	}
	r.store(*source)
}

// dueAt reports whether the announcement of a point has to carry the record. One that was announced before may be sealed without it.
func (r *record) dueAt(point model.Epoch) bool {
	r.positions.announce(point, r.own.Newest())
	if newest := (branchProgress{r.own.Newest().ID, r.commonForShipping()}); newest != r.shipped {
		r.shipped, r.shippedAt = newest, point
	}
	return point <= r.shippedAt+1
}

// beginStream notes the stream that the gate has just admitted.
func (r *record) beginStream(stream uint64) {
	if stream != r.stream {
		r.stream, r.streamed, r.due = stream, r.proof.Source, true
	}
}

// pointAnnounced takes a newer record of the stream's source from a MsgShipPoint.
func (r *record) pointAnnounced(m *model.Message) {
	source := model.ParseCopyRecord(m.Data)
	if source == nil || m.Session != r.stream || r.streamed == nil {
		return
	}
	first := len(r.streamed.History) == 0 && len(source.History) > 0
	branchesSince := slices.Index(source.History, r.streamed.Newest())
	if first || branchesSince > 0 || branchesSince == 0 && source.Common > r.streamed.Common {
		r.streamed, r.due = source, true
	}
}

// pointSealed has a recovery copy take its source's record if that is due, and reports whether it is.
func (r *record) pointSealed() bool {
	if !r.due {
		return false
	}
	r.due = false
	r.take(r.streamed)
	return true
}

// beginWriting comes before a resync first writes to the copy.
func (r *record) beginWriting() {
	if r.own != nil && !r.own.Partial {
		next := *r.own
		next.Partial = true
		r.store(next)
	}
}
