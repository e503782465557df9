package mirror

import (
	"holdfast/engine/model"
	"holdfast/engine/planted"
)

// missed says in which blocks the other copy may differ from the local one, so that a resync need not copy whole extents. It is in
// memory only, and is not a record: what has to be copied is still decided by the union of the marks (R7).
//
// A write that the replica has acknowledged is marked there until both copies have it durably. So is anything else that may have
// changed that copy, such as a power cut. An extent that the replica has marked is therefore copied whole. Any other one is still as
// it was when both copies were equal, and lacks just the writes that this mirror has no acknowledgement for. Those are noted here.
//
// Of a mark that is older than this mirror nothing is known, so its extent is copied whole too.
type missed struct {
	whole extentSet // extents that may differ anywhere

	blockSectors uint32    // 0: no blocks are noted
	perExtent    uint32    // blocks
	total        int       // blocks of the disk
	blocks       extentSet // outside of whole; it has no memory until the first one is noted
}

const (
	// maxBlocks limits the memory to 256 MiB. A disk with more gets larger blocks, from 8 TiB on if they have 4 KiB.
	maxBlocks = 1 << 31
	// maxParts keeps the list of an extent's parts small enough for a message.
	maxParts = 2048
)

func (m *missed) init(cfg *Config) {
	m.whole = newExtentSet(cfg.Extents)
	size := cfg.BlockSectors
	for size != 0 && uint64(cfg.Extents)*uint64(cfg.ExtentSectors/size) > maxBlocks {
		size *= 2
	}
	if size != 0 && cfg.ExtentSectors%size == 0 {
		m.blockSectors, m.perExtent = size, cfg.ExtentSectors/size
		m.total = cfg.Extents * int(m.perExtent)
	}
}

// note adds the blocks of a write.
func (m *missed) note(io *model.IO) {
	if m.blockSectors == 0 {
		return
	}
	first, last := io.Extents(m.blockSectors)
	if planted.On(planted.ResyncForgetsBlock) && m.blocks.Len() == 1 {
		first++
	}
	for block := first; block <= last; block++ {
		if m.whole.Has(block / m.perExtent) {
			continue
		}
		if m.blocks.Bitmap == nil {
			m.blocks = newExtentSet(m.total)
		}
		m.blocks.Set(block)
	}
}

// markUnverified has some extents copied whole.
func (m *missed) markUnverified(extents model.Bitmap) {
	for x, ok := extents.Next(0); ok; x, ok = extents.Next(x + 1) {
		m.markExtentUnverified(x)
	}
}

func (m *missed) markExtentUnverified(x uint32) {
	m.clear(x)
	m.whole.Set(x)
}

// clear takes that an extent is equal on both copies.
func (m *missed) clear(x uint32) {
	m.whole.Clear(x)
	for block, ok := m.next(x, 0); ok; block, ok = m.next(x, block+1) {
		m.blocks.Clear(x*m.perExtent + block)
	}
}

// reset takes that all are, and frees the memory.
func (m *missed) reset() {
	m.whole.Reset()
	m.blocks = extentSet{}
}

// next returns the first noted block of an extent from some block on, both counted from the start of the extent.
func (m *missed) next(x, from uint32) (block uint32, ok bool) {
	if m.blocks.Len() == 0 || from >= m.perExtent {
		return 0, false
	}
	start := x * m.perExtent
	end := start + m.perExtent
	block, ok = m.blocks.Bitmap[:(end+63)/64].Next(start + from)
	return block - start, ok && block < end
}

// partsOf returns what has to be copied of an extent. differs is false if that is nothing.
func (m *missed) partsOf(x uint32) (parts model.Parts, differs bool) {
	if m.whole.Has(x) {
		return nil, true
	}
	end, count := uint32(0), 0
	for first, ok := m.next(x, 0); ok; first, ok = m.next(x, end) {
		gap := first - end
		for end = first + 1; end < m.perExtent && m.blocks.Has(x*m.perExtent+end); {
			end++
		}
		if count++; count > maxParts || end-first == m.perExtent {
			return nil, true
		}
		parts = parts.Append(gap*m.blockSectors, (end-first)*m.blockSectors)
	}
	return parts, count > 0
}

// copiesBlocks reports whether the present resync goes by the missed blocks. They say nothing about what the local copy lacks.
func (p *Primary) copiesBlocks() bool {
	return p.resync.target == remote && p.resync.takesParts && p.missed.blockSectors != 0
}

// noteUnacknowledged notes the writes that were sent to a replica which is being given up.
func (p *Primary) noteUnacknowledged() {
	for i := range p.ops.order {
		if o := p.ops.at(i); o.isWrite() && o.busy&remote != 0 {
			p.missed.note(&o.io)
		}
	}
}
