package notify

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"holdfast/xen/base/atomicfile"
	"holdfast/xen/core/events"
	"holdfast/xen/observe/notify/incident"
)

// File is the name of the notifier's file in the state directory. It has no secrets.
const File = "notifications.json"

// format rises only with a change that an earlier release would get wrong by ignoring it.
const format = 1

// state is what outlasts the daemon.
type state struct {
	Format int `json:"format"`
	// Cursor is that of the last event that was looked at.
	Cursor      string               `json:"cursor,omitempty"`
	LastSuccess map[string]time.Time `json:"lastSuccess,omitempty"` // by channel
	Ledger      incident.Ledger      `json:"ledger"`
}

type stateFile struct {
	path     string
	log      *slog.Logger
	written  []byte
	failures events.Repeats
}

func newStateFile(folder string, log *slog.Logger) *stateFile {
	return &stateFile{path: filepath.Join(folder, File), log: log}
}

// read begins anew if the file cannot be used. The other members have the ledger too.
func (f *stateFile) read() state {
	var s state
	data, err := os.ReadFile(f.path)
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err == nil && s.Format != format {
		err = fmt.Errorf("it has format %d, and this release reads format %d", s.Format, format)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			f.log.Warn("cannot read the record of notifications; some may be repeated", "file", f.path, "error", err)
		}
		s = state{Format: format}
	}
	if s.LastSuccess == nil {
		s.LastSuccess = map[string]time.Time{}
	}
	f.written = mustEncode(&s)
	return s
}

// write stores the state if it has changed. A full disk must not keep a message from going out, so a failure is only logged.
func (f *stateFile) write(s *state) {
	data := mustEncode(s)
	if bytes.Equal(data, f.written) {
		return
	}
	if err := atomicfile.Write(f.path, data); err == nil {
		f.written = data
	} else if f.failures.Due(err.Error()) {
		f.log.Warn("cannot store the record of notifications", "error", err)
	}
}
