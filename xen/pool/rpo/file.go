package rpo

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/atomicfile"
	"holdfast/xen/base/iolock"
)

// File is the name of the file beside the journal that says up to which time each recovery copy on this host is complete.
const File = "recovery-times"

const fileVersion = 1

// content is the file's JSON.
type content struct {
	Version int                       `json:"version"`
	Copies  map[model.VMID]completion `json:"copies"`
}

// completion says that a copy of a history has every write that the guest completed before a time.
type completion struct {
	History model.Gen `json:"history"`
	Until   time.Time `json:"completeUntil"`
}

// file stores the completions. An outdated one is still true, so a write may be lost, but not torn.
type file struct {
	path string

	mu      iolock.Mutex
	written map[model.VMID]completion
	failing bool
	closed  bool
}

// read returns the stored completions. With an error the map is empty, but not nil.
func (f *file) read() (map[model.VMID]completion, error) {
	text, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return map[model.VMID]completion{}, nil
	}
	var copies map[model.VMID]completion
	if err == nil {
		copies, err = decode(text)
	}
	if err != nil {
		return map[model.VMID]completion{}, fmt.Errorf("read %s: %w", f.path, err)
	}
	return copies, nil
}

func decode(text []byte) (map[model.VMID]completion, error) {
	var c content
	if err := json.Unmarshal(text, &c); err != nil {
		return nil, err
	}
	if c.Version != fileVersion {
		return nil, fmt.Errorf("it has version %d, and this release reads version %d", c.Version, fileVersion)
	}
	copies := map[model.VMID]completion{}
	maps.Copy(copies, c.Copies)
	return copies, nil
}

// write replaces the file if the completions have changed. It logs the first of a series of failures.
func (f *file) write(copies map[model.VMID]completion, log *slog.Logger) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || maps.Equal(copies, f.written) {
		return
	}
	text, err := json.Marshal(content{fileVersion, copies})
	if err == nil {
		err = atomicfile.Replace(f.path, append(text, '\n'))
	}
	switch {
	case err == nil:
		f.written = copies
	case !f.failing:
		log.Warn("cannot store the age of the recovery copies; after a restart they will seem older than they are", "error", err)
	}
	f.failing = err != nil
}

func (f *file) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
}
