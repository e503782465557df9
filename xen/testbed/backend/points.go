package backend

import (
	"hash/crc32"
	"slices"
	"time"

	"holdfast/engine/model"
	enginepool "holdfast/engine/pool"
	"holdfast/sim"
	"holdfast/xen/disk"
	"holdfast/xen/testbed/machine"
	"holdfast/xen/vm/recovery"
)

// points is the test bed's own record of a VM's disk over time, as in the simulator: a log of the writes that were completed for its
// guest. The recovery copy must always be the disk after a prefix of that log (R6), and a fail-over may lose only the rest.
// It belongs to the pool's goroutine.
type points struct {
	at, newest []uint32 // checksums of the blocks at the copy's point, and after the whole log
	log        []change // what the point lacks
	lo         model.Time
	history    model.Gen                  // of the point; 0: there was none yet
	sealing    map[*member]recovery.Point // the newest one that each member has begun to seal
	writer     *member                    // whose copy the log describes
	moved      model.Gen                  // the generation of the newest fail-over or fail-back that was judged
	corrupted  bool                       // a fault has damaged blocks
	broken     bool                       // a violation was reported

	cuts    []sim.Cut
	longest time.Duration // the highest age of the point
}

// change is what a completed write, or a start from another copy, has changed.
type change struct {
	at     model.Time
	blocks map[int]uint32
}

func checksums(data []byte) (sums []uint32) {
	for block := range slices.Chunk(data, machine.BlockSize) {
		sums = append(sums, crc32.ChecksumIEEE(block))
	}
	return sums
}

// content returns the checksums of the blocks of a member's copy.
func (p *pool) content(v *vm, m *member) []uint32 {
	data, err := m.machine.Storage.Content(v.Name)
	if err != nil {
		p.violate("crash", "read the copy of %s on %s: %v", v.Name, m.name, err)
	}
	sums := checksums(data)
	if t := v.points; t.at == nil {
		t.at = checksums(make([]byte, len(data)))
		t.newest = slices.Clone(t.at)
	}
	return sums
}

func (t *points) add(now model.Time, first int, sums []uint32) {
	c := change{at: now, blocks: map[int]uint32{}}
	for i, sum := range sums {
		if t.newest[first+i] != sum {
			t.newest[first+i], c.blocks[first+i] = sum, sum
		}
	}
	if len(c.blocks) > 0 {
		t.log = append(t.log, c)
	}
}

// observe is called before a member performs an effect that concerns the points of a VM.
func (p *pool) observe(v *vm, m *member, e *model.Effect) {
	switch {
	case e.Kind == model.EffectRecoverySeal:
		v.points.sealing[m] = recovery.Point{History: e.Gen, Number: e.Epoch, Maker: model.Gen(e.ID)}
	case p.Config(v.id).Primary != m.id:
	case e.Kind == model.EffectComplete:
		p.completed(v, m, e)
	default:
		p.launched(v, m)
	}
}

func concernsPoints(e *model.Effect) bool {
	return e.Kind == model.EffectComplete && e.IO.Op == model.OpWrite ||
		e.Kind == model.EffectStart || e.Kind == model.EffectActivate || e.Kind == model.EffectRecoverySeal
}

func (p *pool) completed(v *vm, m *member, e *model.Effect) {
	p.follow(v, m)
	at, size := int64(e.IO.Sector)*disk.Sector, int(e.IO.Count)*disk.Sector
	first := int(at / machine.BlockSize)
	sums := checksums(m.machine.BeingWritten(v.Name, at, size))
	if sums == nil || e.Flags.Has(model.FlagError) { // it counts with whatever it has left
		sums = p.content(v, m)[first:][:size/machine.BlockSize]
	}
	v.points.add(p.Now(), first, sums)
}

// follow notes that the pool has chosen a history in which the guest already runs on a member.
func (p *pool) follow(v *vm, primary *member) {
	if v.points.writer != primary {
		p.launched(v, primary)
	}
}

// launched notes that the VM goes on from a member's copy, whatever that holds.
func (p *pool) launched(v *vm, m *member) {
	t, got := v.points, p.content(v, m)
	move, at := p.newestMove(v)
	switch {
	case move.Gen <= t.moved || move.Primary != m.id:
	case move.Cause == enginepool.KindFailBack:
		if p.advance(v, m, got); len(t.log) > 0 && !slices.Equal(t.at, t.newest) {
			p.violate("R5", "%s returns to a copy on %s that lacks %d completed writes", v.Name, m.name, len(t.log))
		}
		t.moved = move.Gen
	default:
		p.advance(v, m, got)
		p.noteAge(v)
		if len(t.log) > 0 {
			at = t.log[0].at
		}
		t.cuts = append(t.cuts, sim.Cut{Lo: t.lo, Hi: at, At: p.Now()})
		t.moved, t.log, t.newest = move.Gen, nil, slices.Clone(t.at)
	}
	t.writer = m
	t.add(p.Now(), 0, got)
}

// newestMove returns the newest configuration that has moved a VM to its recovery copy, and when that was.
func (p *pool) newestMove(v *vm) (move enginepool.Config, at model.Time) {
	var before enginepool.Config
	for _, c := range p.observer.allChanges(v.Name) {
		if c.Config.Primary == before.Recovery && c.Config.History != before.History {
			move, at = p.scriptConfig(v.id, c.Config), c.At
		}
		before = c.Config
	}
	return move, at
}

// applied checks the point that a member has applied to its recovery copy.
func (p *pool) applied(v *vm, m *member) {
	t, c := v.points, p.Config(v.id)
	if point := t.sealing[m]; c.Recovery != m.id || point.History != c.History || point.Maker.Era() != c.Gen.Era() {
		return // it is of an earlier or a rival history, and will be replaced
	}
	if primary := p.member(c.Primary); primary.machine.Guest(v.Name).Running {
		p.follow(v, primary)
	}
	p.noteAge(v)
	t.history = c.History
	p.advance(v, m, p.content(v, m))
}

// advance moves the point to the first prefix of the log that gives the blocks of a recovery copy.
func (p *pool) advance(v *vm, m *member, got []uint32) {
	t := v.points
	judged := make([]bool, len(got))
	for block, sum := range got {
		written := func(c change) bool { return c.blocks[block] == sum }
		judged[block] = !t.corrupted || t.at[block] == sum || slices.ContainsFunc(t.log, written)
	}
	at, n := slices.Clone(t.at), 0
	for block := 0; block < len(got); block++ {
		if at[block] == got[block] || !judged[block] {
			continue
		}
		if n == len(t.log) {
			if !t.broken {
				p.violate("R6", "the recovery copy of %s on %s is not the disk at any moment since its last point", v.Name, m.name)
			}
			t.broken = true
			return
		}
		for block, sum := range t.log[n].blocks {
			at[block] = sum
		}
		n, block = n+1, -1
	}
	if n > 0 {
		t.at, t.lo, t.log = at, t.log[n-1].at, t.log[n:]
	}
}

// noteAge measures how long ago the oldest write that the point lacks was completed. If the VM does not run, that counts until its last write.
func (p *pool) noteAge(v *vm) {
	t, c := v.points, p.Config(v.id)
	if t == nil || len(t.log) == 0 || len(t.cuts) > 0 || t.history == 0 || t.history != c.History && c.Former.Empty() {
		return
	}
	until := t.log[len(t.log)-1].at
	if c.Former.Empty() && p.member(c.Primary).machine.Guest(v.Name).Running {
		until = p.Now()
	}
	t.longest = max(t.longest, until.Sub(t.log[0].at))
}

// recoverable reports whether a VM's recovery copy, if it is to have one, has a point and follows the guest.
func (p *pool) recoverable(v *vm) bool {
	c := p.Config(v.id)
	if c.Recovery == model.NoNode {
		return v.Recovery == "" || v.recoveryRemoved
	}
	known, running := p.member(c.Primary).view()
	return running && slices.Contains(known.shipping, p.observer.newest(v.Name).VM)
}
