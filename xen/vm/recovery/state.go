package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
)

const (
	sector      = disk.Sector
	stateFile   = "recovery"
	stateFormat = "holdfast recovery 1\n"
	// preimagesFile is removed with the segments.
	preimagesFile = segmentPrefix + "preimages"
)

// ErrDamaged is wrapped when the journal does not have what was written to it.
var ErrDamaged = errors.New("the journal of the recovery copy is damaged")

// Point is a recovery point. The zero value is none.
type Point struct {
	// History is the generation in which the VM got the recovery copy, and Maker that of the primary which made the point.
	History model.Gen   `json:"history"`
	Number  model.Epoch `json:"point"`
	Maker   model.Gen   `json:"maker"`
}

// state is the content of the state file. It fits into one sector, so that one atomic write seals a point.
type state struct {
	// Since is the generation since which the host has the recovery copy.
	Since model.Gen `json:"since"`
	Point
	// Segment is the size of the journal's files.
	Segment int64 `json:"segment"`
	// From and To are the bytes of the journal that are sealed, and may not be on the copy yet. Sum covers their records' checksums.
	From int64  `json:"from"`
	To   int64  `json:"to"`
	Sum  uint32 `json:"sum"`
}

func devicesOf(p disk.Place) *claim.Access { return claim.Of(p.Devices) }

// readState returns the zero state if there is none.
func readState(p disk.Place) (s state, err error) {
	d, err := devicesOf(p).Open(filepath.Join(p.Folder, stateFile), 0)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	defer d.Close()
	b := make([]byte, min(d.Size(), intentlog.HeadBytes))
	if _, err := d.ReadAt(b, 0); err != nil {
		return s, err
	}
	return decodeState(b)
}

func decodeState(b []byte) (s state, err error) {
	switch err := intentlog.DecodeHead(b, stateFormat, &s); {
	case errors.Is(err, intentlog.ErrNone):
		return state{}, nil
	case errors.Is(err, intentlog.ErrNewer):
		return state{}, err
	case err != nil || s.Segment < minSegment || s.Segment > maxSegment || s.From < 0 || s.To < s.From:
		return state{}, fmt.Errorf("%w: its file %s is not valid", ErrDamaged, stateFile)
	}
	return s, nil
}

// createState opens the state file for writing, and creates it if necessary.
func createState(p disk.Place) (device.Device, error) {
	d, err := devicesOf(p).Create(filepath.Join(p.Folder, stateFile), intentlog.HeadBytes)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(devicesOf(p).SyncFolder(p.Folder), devicesOf(p).SyncFolder(filepath.Dir(p.Folder))); err != nil { // with them the names of the copy's files
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (s state) write(d device.Device) error {
	if _, err := d.WriteAt(intentlog.EncodeHead(stateFormat, s), 0); err != nil {
		return err
	}
	return d.Sync()
}

// writePreimages durably stores those of the records that are about to be sealed with a sum.
func writePreimages(p disk.Place, preimages disk.Preimages, sum uint32) error {
	if len(preimages) == 0 { // a file that stays has another sum
		return nil
	}
	return devicesOf(p).WriteFile(filepath.Join(p.Folder, preimagesFile), preimages.Encode(sum))
}

// readPreimages returns those of the sealed records, if they have any.
func readPreimages(p disk.Place, sum uint32) (disk.Preimages, error) {
	stored, err := os.ReadFile(filepath.Join(p.Folder, preimagesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return disk.DecodePreimages(stored, sum), err
}

// Since returns the generation since which the copy at a place is, or was, a recovery copy. It is 0 for any other copy. The error
// wraps ErrDamaged if that cannot be told. The journal must not be open.
func Since(p disk.Place) (model.Gen, error) {
	s, err := readState(p)
	return s.Since, err
}

// HasPoint reports whether a point was ever sealed on the copy at a place. The journal must not be open.
func HasPoint(p disk.Place) bool {
	s, _ := readState(p)
	return s.Number != 0
}

// Unapplied reports whether the copy at a place may lack a part of its newest point. The journal must not be open.
func Unapplied(p disk.Place) bool {
	s, err := readState(p)
	return s.From < s.To || err != nil && hasSegments(p.Folder)
}

// Remove removes the journal at a place, and leaves the copy.
func Remove(p disk.Place) error {
	return errors.Join(devicesOf(p).Remove(filepath.Join(p.Folder, stateFile)), removeSegments(p))
}
