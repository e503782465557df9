package backup

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// watchedPipe is a script's standard input, and knows which processes have read from it. All lines of a script share that input, so
// one such as "ssh host mkdir" can take the start of a backup from the line that stores it, and both succeed.
type watchedPipe struct {
	input, data *os.File // the script's end, and the daemon's
	events      int      // a fanotify(7) group; negative: the kernel does not report the readers
	readers     map[int32]bool
	path        string // opens the FIFO, which has no name any more; empty for an anonymous pipe
}

// newWatchedPipe makes a FIFO on tmpfs, because older kernels cannot watch an anonymous pipe.
func newWatchedPipe() (*watchedPipe, error) {
	p := &watchedPipe{events: -1, readers: map[int32]bool{}}
	path := "/dev/shm/holdfast-" + rand.Text()
	err := unix.Mkfifo(path, 0o600)
	if err != nil { // an unwatched backup is better than none
		p.input, p.data, err = os.Pipe()
		return p, err
	}
	defer os.Remove(path)
	if p.data, err = os.OpenFile(path, os.O_RDWR, 0); err != nil { // O_WRONLY would wait for a reader
		return nil, err
	}
	if p.input, err = os.Open(path); err != nil {
		return nil, errors.Join(err, p.data.Close())
	}
	p.path = fmt.Sprintf("/proc/self/fd/%d", p.input.Fd())
	// Without FAN_REPORT_FID, only regular files and directories have events. If either call fails, no reader is known.
	if events, err := unix.FanotifyInit(unix.FAN_CLOEXEC|unix.FAN_NONBLOCK|unix.FAN_REPORT_FID, 0); err == nil {
		p.events = events
		_ = unix.FanotifyMark(events, unix.FAN_MARK_ADD, unix.FAN_ACCESS, unix.AT_FDCWD, path)
	}
	return p, nil
}

// collectReaders adds the processes that have taken data since its last call, and reports whether there were any. It does not wait.
// The kernel merges the events of one process, so one read of them is enough to find a second reader.
func (p *watchedPipe) collectReaders() bool {
	var buffer [1024]byte
	n, _ := unix.Read(p.events, buffer[:]) // it fails if there is no event
	for offset := 0; offset < n; {
		var event unix.FanotifyEventMetadata
		if _, err := binary.Decode(buffer[offset:n], binary.NativeEndian, &event); err != nil {
			break
		}
		if event.Pid != 0 { // only root is told
			p.readers[event.Pid] = true
		}
		offset += int(event.Event_len)
	}
	return n > 0
}

// wakeOpeners lets a program continue that opens /dev/stdin after the daemon has closed its end. Unlike an anonymous pipe, a FIFO
// makes it wait for the next writer.
func (p *watchedPipe) wakeOpeners() {
	if writer, err := os.OpenFile(p.path, os.O_WRONLY, 0); err == nil {
		_ = writer.Close()
	}
}

func (p *watchedPipe) isEmpty() bool {
	unread, err := unix.IoctlGetInt(int(p.input.Fd()), unix.TIOCINQ)
	return err == nil && unread == 0
}

func (p *watchedPipe) close() {
	_ = p.data.Close()
	_ = p.input.Close()
	if p.events >= 0 {
		_ = unix.Close(p.events)
		p.events = -1
	}
}
