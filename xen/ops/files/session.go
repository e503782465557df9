package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/backup"
)

// An appliance takes long to boot, so a host keeps it for further requests. docs/reference/sizes.md states these limits.
const (
	maxSessions = 2
	// sessionMiB is what an appliance takes with its emulator, and a margin.
	sessionMiB = 768
	// maxOverlayBytes bounds what an appliance writes to the system disk. It only needs to replay journals.
	maxOverlayBytes = 1 << 30
	// idleLimit ends a session that nobody uses, and also one that hangs, or whose download has stalled.
	idleLimit = 10 * time.Minute
	// failureMemory keeps the reason for a session's end until those who poll have seen it.
	failureMemory = 10 * time.Second
	// listPatience is how long List waits for a session, before it tells its caller to ask again.
	listPatience  = 3 * time.Second
	checkInterval = time.Second

	folderPrefix = "files-"
)

var (
	errIdle    = fmt.Errorf("nothing has happened for %v", idleLimit)
	errEvicted = errors.New("its appliance was needed for another snapshot or backup")
)

// session is a source with its appliance.
type session struct {
	source source
	ctx    context.Context // its cause is why the session has ended
	end    context.CancelCauseFunc
	idle   *time.Timer
	booted chan struct{} // closed when the fields below are set
	turn   chan struct{} // full while a request has the browser
	gone   chan struct{} // closed when its processes are

	disks   *exports
	browser *browser

	users int // guarded by sessions.mu
}

// sessions are those of this host.
type sessions struct {
	mu   sync.Mutex
	list []*session // the one that was asked for last is at the end
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// RemoveLeftovers removes the temporary files of earlier daemons, once.
func (s *Service) RemoveLeftovers() {
	s.cleanUp.Do(func() {
		entries, _ := os.ReadDir(s.cfg.Folder) // it need not exist
		for _, entry := range entries {
			if strings.HasPrefix(entry.Name(), folderPrefix) {
				_ = os.RemoveAll(filepath.Join(s.cfg.Folder, entry.Name())) // or the next daemon does
			}
		}
	})
}

// Wait returns when all appliances are gone. They end with the node.
func (s *Service) Wait() {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	for _, open := range s.sessions.list {
		<-open.gone
	}
}

// serve answers a request on this host.
func (s *Service) serve(ctx context.Context, r *request, to io.Writer) (*v1.FilesResponse, error) {
	path, err := parsePath(r.Path)
	if err != nil {
		return nil, err
	}
	after, err := unescape(r.After)
	if err != nil {
		return nil, err
	}
	open, err := s.acquire(r.Source)
	if err != nil {
		return nil, connect.NewError(connect.CodeUnavailable, err)
	}
	defer s.release(open)
	if r.Download {
		return open.use(ctx, nil, func(b *browser) (*v1.FilesResponse, error) { return b.get(path, to) })
	}
	return open.use(ctx, time.After(listPatience), func(b *browser) (*v1.FilesResponse, error) { return b.list(path, after) })
}

// acquire returns the session of a source, which it begins if necessary. Nobody evicts that before release.
func (s *Service) acquire(from source) (open *session, err error) {
	all := &s.sessions
	all.mu.Lock()
	defer all.mu.Unlock()
	if i := slices.IndexFunc(all.list, func(o *session) bool { return o.source == from }); i >= 0 {
		open = all.list[i]
		all.list = slices.Delete(all.list, i, i+1)
	} else if open, err = s.begin(from); err != nil {
		return nil, err
	}
	all.list = append(all.list, open)
	open.users++
	return open, nil
}

func (s *Service) release(open *session) {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	open.users--
}

// begin starts a session. The caller holds sessions.mu.
func (s *Service) begin(from source) (*session, error) {
	if s.cfg.Folder == "" {
		return nil, errors.New("its daemon has no folder for temporary files")
	}
	program, err := exec.LookPath("guestfish")
	if err != nil {
		return nil, errors.New("it lacks libguestfs. Run there: apt install --no-install-recommends guestfish libguestfs-xfs")
	}
	if err := s.sessions.makeRoom(availableMiB); err != nil {
		return nil, err
	}
	open := &session{source: from, booted: make(chan struct{}), turn: make(chan struct{}, 1), gone: make(chan struct{})}
	open.ctx, open.end = context.WithCancelCause(s.cfg.Node.Context())
	open.idle = time.AfterFunc(idleLimit, func() { open.end(errIdle) })
	go s.run(open, program)
	return open, nil
}

// makeRoom ends unused sessions until another one fits. The caller holds mu.
func (all *sessions) makeRoom(availableMiB func() int) error {
	for {
		running, neededMiB := 0, sessionMiB
		var unused *session
		for _, open := range slices.Backward(all.list) {
			if isClosed(open.gone) {
				continue
			}
			running++
			if !isClosed(open.booted) {
				neededMiB += sessionMiB // it has yet to take its memory
			} else if open.users == 0 {
				unused = open
			}
		}
		available := availableMiB()
		switch {
		case running < maxSessions && available >= neededMiB:
			return nil
		case unused != nil:
			unused.end(errEvicted)
			<-unused.gone
			all.list = slices.DeleteFunc(all.list, func(open *session) bool { return open == unused })
		case running > 0:
			return errors.New("it is busy with the files of other snapshots or backups. Try again later")
		default:
			return fmt.Errorf("that takes %d MiB of dom0's memory, and %d are available. Raise dom0_mem on Xen's command line", neededMiB, available)
		}
	}
}

// availableMiB returns how much memory a new program can have, or 0 if the kernel does not tell.
func availableMiB() int {
	text, _ := os.ReadFile("/proc/meminfo")
	_, value, _ := strings.Cut(string(text), "MemAvailable:")
	var kib int
	_, _ = fmt.Sscan(value, &kib)
	return kib >> 10
}

// run is the life of a session.
func (s *Service) run(open *session, program string) {
	s.RemoveLeftovers()
	open.end(s.supervise(open, program))
	open.idle.Stop()
	close(open.gone)
	if context.Cause(open.ctx) != errIdle {
		s.cfg.Node.Sleep(failureMemory)
	}
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	s.sessions.list = slices.DeleteFunc(s.sessions.list, func(other *session) bool { return other == open })
}

// supervise starts guestfish, and returns why the session has to end when that program is gone.
func (s *Service) supervise(open *session, program string) error {
	if err := os.MkdirAll(s.cfg.Folder, 0o755); err != nil {
		return err
	}
	fish, err := startGuestfish(open.ctx, program, s.cfg.Folder, open.postponeIdle)
	if err != nil {
		return err
	}
	go s.load(open, fish) // apart from this, because nothing interrupts it while a share hangs
	for {
		select {
		case <-fish.exited:
			return errors.New("guestfish has ended")
		case <-time.After(checkInterval):
		}
		if bytesBelow(fish.folder) > maxOverlayBytes {
			open.end(fmt.Errorf("its file systems have needed more than %d MiB of temporary space", maxOverlayBytes>>20))
		}
	}
}

// load opens the source, boots the appliance, and closes the source when the session has ended.
func (s *Service) load(open *session, fish *guestfish) {
	disks, err := s.openDisks(open.ctx, open.source)
	if err != nil {
		open.end(err)
		return
	}
	open.disks = newExports(disks)
	defer open.disks.close()
	if open.browser, err = boot(open.ctx, fish, open.disks); err != nil {
		open.end(err)
		return
	}
	close(open.booted)
	<-open.ctx.Done()
}

func bytesBelow(folder string) (bytes int64) {
	_ = filepath.WalkDir(folder, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil // it was removed meanwhile
		}
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

func (s *session) postponeIdle() {
	if s.ctx.Err() == nil {
		s.idle.Reset(idleLimit)
	}
}

// use waits for the browser, and calls work with it. If patience fires before that, it returns a response that says so.
func (s *session) use(ctx context.Context, patience <-chan time.Time, work func(*browser) (*v1.FilesResponse, error)) (*v1.FilesResponse, error) {
	booted, turn := s.booted, chan<- struct{}(nil)
	for {
		select {
		case <-booted:
			booted, turn = nil, s.turn
		case turn <- struct{}{}:
			defer func() { <-s.turn }()
			return s.perform(work)
		case <-patience:
			if booted != nil {
				s.postponeIdle() // the index of a large tar file takes longer than idleLimit
			}
			return &v1.FilesResponse{Waiting: true}, nil
		case <-s.ctx.Done():
			return nil, connect.NewError(connect.CodeUnavailable, context.Cause(s.ctx))
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// perform calls work, for a request that has the turn.
func (s *session) perform(work func(*browser) (*v1.FilesResponse, error)) (*v1.FilesResponse, error) {
	earlier := s.disks.failure.Load()
	response, err := work(s.browser)
	if failure := s.disks.failure.Load(); err == nil && response.Folder && failure != earlier {
		err = *failure // ext4 skips the blocks of a folder that it cannot read, without an error
	}
	if err != nil {
		return nil, s.explain(err)
	}
	response.Unverified = backup.Unverified(s.disks.disks)
	return response, nil
}

// explain returns the error for a request that has failed, and ends the session unless only a command has.
func (s *session) explain(err error) error {
	switch failure := s.disks.failure.Load(); {
	case failure != nil: // the file system may not be to blame, and the source may be repaired for the next session
		err = *failure
	case connect.CodeOf(err) != connect.CodeUnknown:
		return err
	case errors.As(err, new(commandError)) && s.isAlive():
		return connect.NewError(connect.CodeFailedPrecondition, err)
	}
	s.end(err)
	return connect.NewError(connect.CodeUnavailable, context.Cause(s.ctx))
}

// isAlive reports whether the appliance still answers. A damaged file system can crash its kernel.
func (s *session) isAlive() bool {
	_, err := s.browser.fish.call("ping-daemon")
	return err == nil
}
