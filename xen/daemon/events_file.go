package daemon

import (
	"bufio"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
)

// eventsFile keeps the events beside the journal, one a line in JSON, so that they outlive the daemon and the power.
const eventsFile = "events"

// settle is how long an event waits until it is made durable: what it tells of may need the disk for a decision first.
const settle = 2 * time.Second

// chronicle is that file. A worker writes it, so a disk that does not answer holds up no heartbeat.
type chronicle struct {
	path   string
	log    *slog.Logger
	writer worker

	// These belong to the writer.
	file    *os.File
	lines   int
	pending bool // it is about to be made durable
}

// read hands over what earlier lives have told. What cannot be read is left out: the past must not keep a member from its work.
func (c *chronicle) read(take func(*v1.Event)) {
	file, err := os.Open(c.path)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			c.log.Warn("the earlier events cannot be read", "error", err)
		}
		return
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		var event v1.Event
		if protojson.Unmarshal(lines.Bytes(), &event) == nil {
			take(&event)
		}
	}
}

// keep has the last of all events written behind the others. A file that has become long is made anew, and so is one in which a write
// failed: that may have left half a line.
func (c *chronicle) keep(all []*v1.Event) {
	c.writer.add(func() {
		if c.file != nil && c.lines < len(all)+kept && write(c.file, all[len(all)-1]) == nil {
			c.lines++
		} else if err := c.rewrite(all); err != nil {
			c.log.Warn("an event cannot be kept", "error", err)
		}
		if !c.pending {
			c.pending = true
			time.AfterFunc(settle, func() { c.writer.add(c.sync) })
		}
	})
}

func (c *chronicle) sync() {
	if c.pending = false; c.file != nil && c.file.Sync() != nil {
		c.letGo() // the next event has all of them written again
	}
}

// rewrite writes all events to a new file. The old one stays if that fails, on a full disk for instance.
func (c *chronicle) rewrite(all []*v1.Event) error {
	c.letGo()
	file, err := os.OpenFile(c.path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	for i := 0; i < len(all) && err == nil; i++ {
		err = write(file, all[i])
	}
	if err = errors.Join(err, file.Sync()); err == nil {
		err = os.Rename(file.Name(), c.path)
	}
	if err != nil {
		return errors.Join(err, file.Close(), os.Remove(file.Name()))
	}
	c.file, c.lines = file, len(all)
	return nil
}

func write(file *os.File, event *v1.Event) error {
	line, err := protojson.Marshal(event)
	if err == nil {
		_, err = file.Write(append(line, '\n'))
	}
	return err
}

func (c *chronicle) letGo() {
	if c.file != nil {
		_ = c.file.Close()
		c.file = nil
	}
}

// closeTime is how long a disk that does not answer keeps a daemon from its end.
const closeTime = 5 * time.Second

// close returns when all events are written.
func (c *chronicle) close() {
	done := make(chan struct{})
	c.writer.add(func() {
		c.letGo()
		close(done)
	})
	select {
	case <-done:
	case <-time.After(closeTime):
	}
}
