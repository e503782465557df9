package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
)

// A reader of a whole copy gets past its bad blocks in two steps, so that no operation on the copy waits for the network:
//
//	ReadAt   gives zeros for a bad block, and notes the checksum and digest of the data that belongs there
//	settle   finds that data on any host, or proves that none has it: see salvage_search.go
//
// The checksum identifies the data of the reader's instant, whatever the guest writes meanwhile. Nothing here writes to the copy. The
// failed read has told the scrubber, which repairs it.

// maxUnsettled bounds the bad blocks that wait for their reader. Each takes up to two blocks of memory.
const maxUnsettled = 8192

// salvageable is an open or a closed copy.
type salvageable interface {
	snapstore.Reader
	Salvage(number int64) ([]byte, *disk.Remains, error)
}

// salvager is a copy whose bad blocks read as zeros. Whoever uses the data must settle its range first. Any goroutine but the loop
// may use it.
type salvager struct {
	salvageable
	reader *backgroundReader
	g      geometry
	// untouched reports whether the copy still has the data of the reader's instant in a range.
	untouched func(at, size int64) bool
	// abandoned is closed when the reader has given up. It may be nil.
	abandoned <-chan struct{}

	searching iolock.Mutex // is held during a search, and guards the data of all bad blocks

	mu  sync.Mutex
	bad map[int64]*badBlock // by number, until they are settled
}

// badBlock is one that a salvager has replaced by zeros.
type badBlock struct {
	*disk.Remains
	data []byte // nil until it is found
	// badOn are the hosts whose copy has had a bad block there too. Once the guest has written there, they have only its data.
	badOn model.NodeSet
}

func (b *badBlock) at() int64 { return b.Number * sums.Block }

func newSalvager(r *backgroundReader, g geometry) *salvager {
	s := &salvager{salvageable: copyReader{r.open}, reader: r, g: g, bad: map[int64]*badBlock{}}
	if r.closed != nil {
		s.salvageable = r.closed
	}
	s.untouched = func(int64, int64) bool { return true }
	return s
}

// ReadAt reads from the beginning of a block on.
func (s *salvager) ReadAt(b []byte, at int64) (int, error) {
	if n, err := s.salvageable.ReadAt(b, at); !disk.MayBeBadBlock(err) {
		return n, err
	}
	var noted []*badBlock
	for in := 0; in < len(b); in += sums.Block {
		select {
		case <-s.abandoned: // a guest's write may be waiting, and each bad sector takes seconds
			return 0, context.Canceled
		default:
		}
		position := at + int64(in)
		data, remains, err := s.Salvage(position / sums.Block)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", s.g.describe(position), err)
		}
		block := b[in:min(len(b), in+sums.Block)]
		clear(block)
		copy(block, data)
		// Otherwise the remains may be those of a later write, and the reader does not use this data.
		if remains != nil && s.untouched(position, sums.Block) {
			noted = append(noted, &badBlock{Remains: remains})
		}
	}
	return len(b), s.note(noted)
}

// note begins the search at once, because the reader may come hours later, when the guest has overwritten the other copy too.
func (s *salvager) note(blocks []*badBlock) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	blocks = slices.DeleteFunc(blocks, func(b *badBlock) bool { return s.bad[b.Number] != nil })
	if len(s.bad)+len(blocks) > maxUnsettled {
		return errors.New("the copy on this host has too many bad blocks. Move the VM to its other host")
	}
	for _, b := range blocks {
		s.bad[b.Number] = b
	}
	if len(blocks) > 0 {
		go s.search(blocks) // settle repeats it if it fails
	}
	return nil
}

// CloneTo refuses a range with a known bad block, as an open copy does by itself, so that the caller reads it.
func (s *salvager) CloneTo(to device.Device, toAt, at, size int64) ([]sums.Sum, error) {
	if closed := s.reader.closed; closed != nil && closed.HasBadBlock(at, size) {
		return nil, errors.ErrUnsupported
	}
	return s.salvageable.CloneTo(to, toAt, at, size)
}

// unsettled returns the bad blocks of a range, in their order.
func (s *salvager) unsettled(at, size int64) (blocks []*badBlock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for number := at / sums.Block; len(s.bad) > 0 && number*sums.Block < at+size; number++ {
		if b := s.bad[number]; b != nil {
			blocks = append(blocks, b)
		}
	}
	return blocks
}

// settle returns the bad blocks of a range that has been read, and forgets them. Those without data are lost. It wraps disk.ErrWrong
// if a host that cannot supply one at present may have it. It must not be called in an operation on the copy.
func (s *salvager) settle(at, size int64) ([]badBlock, error) {
	blocks := s.unsettled(at, size)
	if len(blocks) == 0 {
		return nil, nil
	}
	if err := s.searchPatiently(blocks); err != nil {
		return nil, err
	}
	s.searching.Lock()
	defer s.searching.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	var settled []badBlock
	for _, b := range blocks {
		settled = append(settled, *b)
		delete(s.bad, b.Number)
	}
	return settled, nil
}
