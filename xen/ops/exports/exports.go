// Package exports reads the exports of other hypervisors for callers without a shell. An export is an upload, or lies below a path that
// root has allowed.
//
//	browser ─► chunks ─► .uploads/ID ─┬─► reader, as nobody ─► a preview, or the files of a new VM
//	                 an allowed path ─┘
//
// The daemon parses no foreign format, and opens no path that a caller has named. Both are left to the reader: the hidden command
// "holdfast read-export", which first gives up root's rights. Its preview is untrusted data, and never a configuration.
//
// Uploads are known only to the running daemon, which removes those of an earlier one. Any goroutine but the loop may call the package.
package exports

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/core/events"
	"holdfast/xen/disk/space"
)

const (
	// idleLimit outlasts the timers of a browser's hidden tab, which may fire only once a minute.
	idleLimit = 5 * time.Minute
	// sweepInterval also bounds how long leftovers stay in a file system that was mounted after the daemon's start.
	sweepInterval = 5 * time.Minute
	maxUploads    = 8
)

// Config is what a Store works with.
type Config struct {
	// Program is the path of the command holdfast. Empty: this member reads no exports.
	Program string
	// Roots are the paths below which a caller may name files.
	Roots []string
	// Folder has the copies of disks. Empty: this member keeps none.
	Folder string
	// CheckMounted fails unless Folder is on its own file system.
	CheckMounted func() error
	Space        *space.Ledger
	Events       *events.Log
	Log          *slog.Logger
}

// Store has the uploads of one host.
type Store struct {
	cfg Config

	mu      sync.Mutex
	uploads map[string]*upload
}

// New returns a Store. It does no I/O.
func New(cfg Config) *Store { return &Store{cfg: cfg, uploads: map[string]*upload{}} }

func (s *Store) folder() string { return filepath.Join(s.cfg.Folder, ".uploads") }

func refuse(format string, args ...any) error {
	return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf(format, args...))
}

func (s *Store) checkAble() error {
	if s.cfg.Program == "" || s.cfg.Folder == "" {
		return refuse("this member keeps no disks, or lacks the command holdfast. Open the console of the host that is to run the VM")
	}
	return nil
}

// Start has the files of earlier daemons' uploads removed, until ctx ends.
func (s *Store) Start(ctx context.Context) {
	if s.checkAble() != nil {
		return
	}
	go func() {
		for {
			s.removeLeftovers()
			select {
			case <-time.After(sweepInterval):
			case <-ctx.Done():
				return
			}
		}
	}()
}

func (s *Store) removeLeftovers() {
	entries, err := os.ReadDir(s.folder())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Log.Warn("cannot list the uploads", "error", err)
	}
	for _, entry := range entries {
		s.mu.Lock()
		_, known := s.uploads[entry.Name()]
		s.mu.Unlock()
		if !known {
			s.removeFiles(entry.Name())
		}
	}
}

func (s *Store) removeFiles(id string) {
	if err := os.RemoveAll(filepath.Join(s.folder(), id)); err != nil {
		s.cfg.Log.Warn("cannot remove an upload yet", "error", err)
	}
}

// add enters an upload, which the caller then holds as after acquire.
func (s *Store) add(u *upload) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.uploads) >= maxUploads {
		return refuse("this host has %d uploads, which is the limit. Import or discard one first", maxUploads)
	}
	s.uploads[u.id], u.users = u, 1
	u.expiry = time.AfterFunc(idleLimit, func() { s.expire(u) })
	return nil
}

// acquire returns an upload, whose files stay until release.
func (s *Store) acquire(id string) (*upload, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.uploads[id]
	if u == nil || u.ended {
		return nil, connect.NewError(connect.CodeNotFound,
			errors.New("this host no longer has the upload: it was imported or given up, or the daemon has restarted"))
	}
	u.users++
	return u, nil
}

// release ends the use of an upload. With end, nobody can acquire it again, and its last user removes it.
func (s *Store) release(u *upload, end bool) {
	s.mu.Lock()
	u.users--
	u.ended = u.ended || end
	unused := u.ended && u.users == 0
	if unused {
		delete(s.uploads, u.id)
		u.expiry.Stop()
	} else {
		u.expiry.Reset(idleLimit)
	}
	s.mu.Unlock()
	if unused {
		s.removeFiles(u.id)
		u.grant.Release()
	}
}

// expire ends an upload, unless it is in use. Its time then starts again when that use ends.
func (s *Store) expire(u *upload) {
	s.mu.Lock()
	idle := u.users == 0 && !u.ended
	if idle {
		u.users, u.ended = 1, true
	}
	s.mu.Unlock()
	if idle {
		s.release(u, true)
	}
}
