package disk

import (
	"slices"

	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// ChangesSince compares a copy with a backup, without reading its data. It belongs to one goroutine.
type ChangesSince struct {
	period    uint32
	table     *sums.Sums
	checksums *sums.Sums
	correct   func(first int64, known []sums.Sum) // clears the checksums that do not count
	known     []sums.Sum
}

func (t *changeTable) since(marks []Mark, checksums *sums.Sums, correct func(int64, []sums.Sum)) *ChangesSince {
	period := t.newest(marks)
	if period == 0 {
		return nil
	}
	return &ChangesSince{period: period, table: t.table.Load(), checksums: checksums, correct: correct}
}

// Unchanged reports whether a piece is known to be as in the backup. places are where it lies in the copy, in order: a disk that has
// grown may have a piece in several parts. fingerprint is the sums.Fingerprint that it has in the backup, or 0 for zeros.
func (s *ChangesSince) Unchanged(places []layout.Part, fingerprint uint64) bool {
	blank := fingerprint == 0
	for _, place := range places {
		if s.written(place) {
			return false
		}
		blank = blank && mayBeBlank(s.checksums, place.At, place.Size)
	}
	return blank || !s.contradicts(places, fingerprint)
}

// written reports whether the table has a change in a place, or cannot be read.
func (s *ChangesSince) written(place layout.Part) bool {
	first, last := place.At/PieceBytes, (place.At+place.Size-1)/PieceBytes
	periods := make([]sums.Sum, last-first+1)
	return s.table.Read(first, periods) != nil || uint32(slices.Max(periods)) >= s.period
}

// contradicts is the cross-check: it reports whether the checksums of a piece show other data than a fingerprint, or cannot be read.
func (s *ChangesSince) contradicts(places []layout.Part, fingerprint uint64) bool {
	s.known = s.known[:0]
	complete := true
	for _, place := range places {
		// The checksum of a disk's short last block may cover the padding behind it.
		complete = complete && place.Size%sums.Block == 0
		first, blocks := place.At/sums.Block, int(place.Size/sums.Block)
		if blocks == 0 {
			continue
		}
		s.known = append(s.known, make([]sums.Sum, blocks)...)
		added := s.known[len(s.known)-blocks:]
		if s.checksums.Read(first, added) != nil {
			return true
		}
		s.correct(first, added)
	}
	if fingerprint == 0 {
		return slices.ContainsFunc(s.known, func(sum sums.Sum) bool { return sum != 0 && sum != blankSum })
	}
	return complete && !slices.Contains(s.known, 0) && sums.FingerprintOf(s.known) != fingerprint
}
