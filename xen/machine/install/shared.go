package install

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// The marks are empty files.
const (
	markAnswersTried = "answers-tried"
	markInstalled    = "installed"
)

// shared is one console's view of what all consoles share.
type shared struct {
	dir        string
	transcript *os.File // also the lock; its offset is how much the console has shown
	console    io.Writer
}

func openShared(dir string, console io.Writer) (*shared, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	transcript, err := os.OpenFile(filepath.Join(dir, "transcript"), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	return &shared{dir: dir, transcript: transcript, console: console}, nil
}

func (s *shared) close() { s.transcript.Close() }

// lock shows the transcript until it has the lock.
func (s *shared) lock() error {
	for {
		err := unix.Flock(int(s.transcript.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		_, _ = io.Copy(s.console, s.transcript) // see Write
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		}
		time.Sleep(250 * time.Millisecond)
	}
}

func (s *shared) unlock() error { return unix.Flock(int(s.transcript.Fd()), unix.LOCK_UN) }

// Write shows a text on all consoles. The caller holds the lock.
func (s *shared) Write(text []byte) (int, error) {
	_, _ = s.console.Write(text) // a console that was hung up must not stop the installation
	return s.transcript.Write(text)
}

func (s *shared) set(mark string) error { return os.WriteFile(filepath.Join(s.dir, mark), nil, 0o600) }

func (s *shared) has(mark string) bool {
	_, err := os.Stat(filepath.Join(s.dir, mark))
	return err == nil
}
