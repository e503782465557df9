package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"holdfast/cmd/holdfast/internal/terminal"
	"holdfast/xen/api"
	"holdfast/xen/base/units"
	"holdfast/xen/disk/archive"
)

// transfers returns the client for operations with disk data.
func (a *asking) transfers() (api.TransferClient, error) {
	client, can := a.client().(api.TransferClient)
	if !can {
		return nil, errors.New("this connection to the daemon cannot carry disk data")
	}
	return client, nil
}

// interruptible returns the result of work, or returns early when ctx ends. A read or write on a pipe cannot be canceled, and must
// not keep Ctrl-C from ending the command.
func interruptible[T any](ctx context.Context, work func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := work()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// meter shows the progress of a transfer: in one line for a person, and in a line every few seconds for a log. Any goroutine may use it.
type meter struct {
	to      io.Writer
	watched bool

	mu    sync.Mutex
	last  time.Time
	text  string
	ended bool
}

func (a *asking) meter() *meter { return &meter{to: a.Err, watched: a.Watched, last: time.Now()} }

func (m *meter) show(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	interval, line := 5*time.Second, func(to io.Writer, text string) { fmt.Fprintln(to, text) }
	if m.watched {
		interval, line = 200*time.Millisecond, terminal.ReplaceLine
	}
	if m.ended || time.Since(m.last) < interval {
		return
	}
	if text := fmt.Sprintf(format, args...); text != m.text {
		m.last, m.text = time.Now(), text
		line(m.to, text)
	}
}

// end clears the line, and shows nothing more.
func (m *meter) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.watched && m.text != "" && !m.ended {
		terminal.ReplaceLine(m.to, "")
	}
	m.ended = true
}

// extract reads and verifies a backup, shows the progress, and passes its data to write unless that is nil.
func (m *meter) extract(action string, backup *archive.Reader, write func(disk int, b []byte, offset int64) error) error {
	var read int64
	return backup.Extract(func(disk int, b []byte, offset int64) error {
		d := backup.Manifest.Disks[disk]
		read += int64(len(b))
		m.show("%s: %s %d %%, %s of data so far", action, d.Name, 100*(offset+int64(len(b)))/d.Size, units.Size(read))
		if write == nil {
			return nil
		}
		return write(disk, b, offset)
	})
}
