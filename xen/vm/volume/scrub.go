package volume

import (
	"cmp"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/xen/disk"
)

// The engine scrubs two copies that are in sync, by comparing them. The scrubber tells it which extents cannot wait for their turn,
// and scrubs the other copies itself: a recovery copy, the only one that is in sync, and those of a VM that is off.

const (
	// scrubBatch is the most extents that a pass reads for the round, and for their checksums. A pass begins every tidyInterval.
	scrubBatch = 128
	// surveyBatch is how many extents are surveyed in one operation on the copy.
	surveyBatch = 256
	// scrubSaveInterval is the longest that the progress of a scrub stays unsaved.
	scrubSaveInterval = time.Hour
	// secureInterval is how often checksums are secured. A crash voids those of the extents that were written in the last two intervals.
	secureInterval = 30 * time.Second
)

// scrubMode says what there is to compare a copy with.
type scrubMode uint8

const (
	scrubNothing  scrubMode = iota // it is out of date, or takes part in a resync
	scrubMirrored                  // the other copy is in sync too
	scrubExposed                   // the other copy is expected back
	scrubAlone                     // the VM is to have no other copy
	scrubRecovery                  // it is a recovery copy
)

// storesChecksums reports whether a round gives blocks the checksums that they lack, because no other copy can know better.
func (m scrubMode) storesChecksums() bool { return m == scrubAlone || m == scrubRecovery }

// scrubState belongs to the loop.
type scrubState struct {
	scrubber *scrubber  // may be nil
	open     *disk.Copy // what that looks after; nil: a closed copy
	suspects []uint32   // extents of the closed copy that cannot wait for their turn
	bad      []int64    // the bad blocks after the last pass, or when the copy was closed
	busy     bool       // a pass is running
	served   bool       // the guest's writes go through the mirror
	verified time.Time  // after the last pass
	loaded   bool       // verified was asked for

	retryRepairs bool           // the next pass does not wait for the backoff of the repairs
	rewrites     map[uint32]int // how often the engine's comparison has replaced each extent
}

// noteClosed keeps what an opening has found. That may have begun and ended between two passes, as a short resync does.
func (s *scrubState) noteClosed(c *disk.Copy) {
	s.bad, s.scrubber = c.Wrong(), nil
}

// scrubber looks after one opening or closing of the copy. It belongs to the goroutine of the running pass.
type scrubber struct {
	backgroundReader
	scrubFacts
	baseline *disk.Baseline // of the closed copy, or nil; it never changes
	repairs  repairState
	geometry geometry // at the beginning of the pass

	surveyed  bool
	filling   bool      // some extents lack checksums, or the saved progress may say so
	requests  backoff   // to the engine or the other host, to compare those
	fillFrom  uint32    // the next one that is read for its checksums
	next      uint32    // the next extent of the round
	turnAt    time.Time // when the turn of the one before it came
	savedAt   time.Time
	securedAt time.Time
}

// scrubFacts is what the loop knows at the beginning of a pass.
type scrubFacts struct {
	mode    scrubMode
	gen     model.Gen
	primary model.NodeID
	inSync  model.NodeSet
	others  model.NodeSet // the other members that are reachable
	period  time.Duration // of a round; 0: there are none
}

// backoff spaces attempts ever more widely. The zero value is due at once.
type backoff struct {
	at   time.Time
	wait time.Duration
}

// due reports whether it is time for an attempt, and counts it if so.
func (b *backoff) due(longest time.Duration) bool {
	if time.Now().Before(b.at) {
		return false
	}
	b.wait = min(max(2*tidyInterval, 4*b.wait), longest)
	b.at = time.Now().Add(b.wait)
	return true
}

// Verified returns when the copy was last verified in full, or the zero time.
func (v *Volume) Verified() time.Time {
	if c := v.copy.open; c != nil {
		return c.Verified()
	}
	return v.scrub.verified
}

func (v *Volume) scrubMode() scrubMode {
	c, self := v.env.Config(), v.node.Self()
	resyncing, _ := v.node.Resync(c.VM)
	open := !v.Closed()
	switch {
	case open && c.Recovery == self && v.copy.open == v.recovery.copy && !planted.On(planted.DaemonIgnoresDamage):
		return scrubRecovery
	case open && (c.Off || !c.InSync.Has(self) || v.copy.open.Lost() || resyncing > 0):
		return scrubNothing
	case c.InSync.Len() > 1:
		return scrubMirrored
	case c.Level == model.LevelNone || c.Homes.Len() == 1:
		return scrubAlone
	}
	return scrubExposed
}

func (v *Volume) mayScrub() bool {
	if v.Closed() {
		return v.restsAt(v.offline.baseline)
	}
	// A repair would undo what a guest writes past the mirror.
	return v.copy.open != nil && (v.scrub.served || v.env.Config().Primary != v.node.Self())
}

// pollScrub begins the next pass, unless one is running.
func (v *Volume) pollScrub() {
	state, c := &v.scrub, v.copy.open
	if !state.loaded {
		state.loaded = true
		v.opener.queue.Add(func() {
			verified := v.opener.place.Verified()
			v.node.Post(func() { state.verified = verified })
		})
	}
	if state.busy {
		return
	}
	if !v.mayScrub() {
		state.scrubber = nil
		return
	}
	if state.scrubber == nil || state.open != c || state.scrubber.baseline != v.offline.baseline {
		state.open = c
		state.scrubber = &scrubber{backgroundReader: backgroundReader{v: v, open: c}, baseline: v.offline.baseline}
	}
	s, config := state.scrubber, v.env.Config()
	heard, _ := v.node.Reach()
	facts := scrubFacts{v.scrubMode(), config.Gen, config.Primary, config.InSync, heard.Without(v.node.Self()), v.node.Settings().Mirror.Compare}
	if facts.mode != s.mode {
		s.turnAt = time.Now()
	}
	if facts != s.scrubFacts { // what was in vain may succeed now
		s.scrubFacts, s.requests, s.fillFrom = facts, backoff{}, 0
		s.repairs.retry()
	}
	if state.retryRepairs {
		state.retryRepairs = false
		s.repairs.retry()
	}
	s.geometry = v.geometry
	suspects := state.suspects
	state.busy, state.suspects = true, nil
	go func() {
		if err := s.pass(suspects); err != nil && !errors.Is(err, errNotOpen) && !errors.Is(err, errCopyReopens) {
			v.node.Log().Debug("the scrub of the copy is interrupted", "vm", v.env.Name, "reason", err)
		}
		v.node.Post(func() {
			if state.busy = false; s.open != nil && state.scrubber == s {
				state.verified, state.bad = s.open.Verified(), s.open.Wrong()
			}
		})
	}()
}

func (s *scrubber) pass(suspects []uint32) error {
	if s.savedAt.IsZero() {
		if err := s.use(s.begin); err != nil {
			return err
		}
	}
	suspects = append(suspects, s.open.TakeUnreadable()...)
	err := errors.Join(s.scrub(suspects, false), s.repair(), s.secure())
	if s.mode == scrubNothing || s.v.opener.record.get().Partial {
		return err
	}
	return errors.Join(err, s.fill(), s.continueRound(), s.save())
}

func (s *scrubber) begin(c *disk.Copy) error {
	s.next, s.savedAt, s.securedAt = c.FirstUnverified(), time.Now(), time.Now()
	s.filling = c.ScrubUnsaved() || c.Unchecksummed() != nil // a resync may give the extents their checksums, or has already
	return nil
}

func (s *scrubber) secure() error {
	if s.baseline != nil || time.Since(s.securedAt) < secureInterval {
		return nil
	}
	s.securedAt = time.Now()
	return s.withOpen((*disk.Copy).SecureChecksums)
}

// scrub is Copy.ScrubExtent for some extents. The next round comes back to those that fail.
func (s *scrubber) scrub(extents []uint32, store bool) error {
	atOnce := 1
	if s.baseline != nil {
		atOnce = extentsPerVisit
	}
	var failure error
	for len(extents) > 0 {
		if err := s.use(func(c *disk.Copy) error {
			for read := 0; read < atOnce && len(extents) > 0; extents = extents[1:] {
				if s.baseline == nil || !c.Unallocated(extents[0]) { // a hole takes far less than another visit
					read++
				}
				failure = cmp.Or(c.ScrubExtent(extents[0], store), failure)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return failure
}

// fill gets checksums for the extents that lack some.
func (s *scrubber) fill() error {
	if err := s.survey(); err != nil {
		return err
	}
	lacking := s.open.Unchecksummed()
	if lacking == nil {
		return nil
	}
	s.filling = true
	switch s.mode {
	case scrubMirrored:
		if s.baseline != nil {
			return s.confirmClosed(firstExtents(lacking, s.fillFrom, scrubBatch))
		}
		if s.requests.due(time.Hour) {
			s.v.env.Later(model.Event{Kind: model.EventScrub, Data: lacking.Bytes()})
		}
		return nil
	case scrubExposed: // the other copy may return with checksums, for all extents that the resync does not replace
		unmarked := lacking.Clone()
		unmarked.Subtract(s.open.Marked())
		lacking.Subtract(unmarked)
	}
	batch := firstExtents(lacking, s.fillFrom, scrubBatch)
	if batch != nil {
		s.fillFrom = batch[len(batch)-1] + 1
	}
	return s.scrub(batch, true)
}

func surveyExtents(c *disk.Copy, extents []uint32) error {
	for _, x := range extents {
		if err := c.SurveyExtent(x); err != nil {
			return err
		}
	}
	return nil
}

// firstExtents returns up to limit members of a set, beginning at from.
func firstExtents(set model.Bitmap, from uint32, limit int) (extents []uint32) {
	for x, ok := set.Next(from); ok && len(extents) < limit; x, ok = set.Next(x + 1) {
		extents = append(extents, x)
	}
	return extents
}

// continueRound verifies the extents whose turn has come.
func (s *scrubber) continueRound() error {
	byEngine := s.baseline == nil && s.mode == scrubMirrored
	tooSoon := s.baseline != nil && time.Since(s.turnAt) < min(visitInterval, s.period/2)
	if s.period == 0 || byEngine || tooSoon {
		return nil
	}
	extents := s.open.Head().Extents
	turn := s.period / time.Duration(extents)
	var due []uint32
	for len(due) < scrubBatch && time.Since(s.turnAt) >= turn {
		due = append(due, s.next)
		s.next, s.turnAt = (s.next+1)%extents, s.turnAt.Add(turn)
		if s.next == 0 {
			s.fillFrom = 0 // the round may have found more extents that lack checksums
		}
	}
	return s.scrub(due, s.mode.storesChecksums())
}

// save saves the progress from time to time, and when the last extent has got its checksums. Nothing saves that of a closed copy
// when the daemon ends, so the end of its round is saved too.
func (s *scrubber) save() error {
	filled := s.filling && s.open.Unchecksummed() == nil
	verified := s.baseline != nil && s.open.Verified().After(s.savedAt)
	if !filled && !verified && time.Since(s.savedAt) < scrubSaveInterval {
		return nil
	}
	s.filling, s.savedAt = false, time.Now()
	if s.baseline != nil {
		return s.onOpener(false, s.baseline.SaveScrub)
	}
	return s.withOpen((*disk.Copy).SaveScrub)
}
