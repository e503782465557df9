package qualify

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/xen/base/atomicfile"
)

// A disk that reports flushes without doing them loses data only with its power, and a resync would hide that. So a host that is about
// to be reset writes numbered blocks in a ring, and the command remembers the last number that was reported as durable.
const (
	blockBytes = 4096
	keptBlocks = 1024
	// ringBlocks has room for the block that was being written at the reset.
	ringBlocks = keptBlocks + 1
)

type flushRequest struct {
	Number uint64 `json:"number"`
	Verify bool   `json:"verify,omitempty"`
}

// flushResult has the fields of the API's FlushResponse.
type flushResult struct {
	LostInState uint32 `json:"state"`
	LostInDisks uint32 `json:"disks"`
	Boot        string `json:"boot"`
}

func (s *Service) flush(_ context.Context, r *flushRequest) (_ *flushResult, err error) {
	result := &flushResult{Boot: s.cfg.Boot}
	if r.Verify && r.Number == 0 { // the caller wants only the boot, even if the disks have failed
		return result, nil
	}
	s.files.Lock()
	defer s.files.Unlock()
	if s.cfg.Disks == "" {
		return nil, errors.New("it keeps no disks")
	}
	if err := s.checkMounted(); err != nil { // the daemon may start before that
		return nil, err
	}
	stateBlocks, disksBlocks := filepath.Join(s.cfg.State, stateBlocksFile), filepath.Join(s.cfg.Disks, disksBlocksFile)
	if !r.Verify {
		if err := writeBlock(stateBlocks, r.Number); err != nil { // without this file, nobody would remove the other one
			return nil, err
		}
		return result, writeBlock(disksBlocks, r.Number)
	}
	if result.LostInState, err = countLost(stateBlocks, r.Number); err == nil {
		result.LostInDisks, err = countLost(disksBlocks, r.Number)
	}
	return result, err
}

func block(number uint64) (content []byte, offset int64) {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, number), blockBytes/8), int64(number % ringBlocks * blockBytes)
}

func writeBlock(path string, number uint64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(block(number))
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil && number == 1 {
		err = atomicfile.SyncFolder(filepath.Dir(path))
	}
	return err
}

// countLost returns how many of the last blocks up to a number a file lacks.
func countLost(path string, last uint64) (lost uint32, err error) {
	ring, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	for back := range min(last, keptBlocks) {
		if want, offset := block(last - back); !bytes.HasPrefix(ring[min(offset, int64(len(ring))):], want) {
			lost++
		}
	}
	return lost, nil
}
