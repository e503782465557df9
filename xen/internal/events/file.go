package events

import (
	"bufio"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sort"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/worker"
)

// File keeps the events beside the journal, one a line in JSON, so that they outlive the daemon and the power.
const File = "events"

// settle is how long an event waits until it is made durable: what it tells of may need the disk for a decision first.
const settle = 2 * time.Second

// chronicle is that file. A worker writes it, so a disk that does not answer holds up no heartbeat.
type chronicle struct {
	path   string
	refuge string // a file in memory, which has the newest events of the last life; empty: there is none
	log    *slog.Logger
	writer worker.Queue
	due    atomic.Pointer[[]*v1.Event] // all events, until the writer has taken them

	// These belong to the writer.
	file    *os.File
	lines   int
	last    uint64      // the number of the newest event in the file
	unkept  []*v1.Event // all events, if they could not be written
	pending bool        // it is about to be made durable
}

// read hands over what earlier lives have told, the newest perhaps twice.
func (c *chronicle) read(take func(*v1.Event)) {
	c.readFile(c.path, take)
	c.readFile(c.refuge, take)
}

// readFile leaves out what cannot be read: the past must not keep a member from its work.
func (c *chronicle) readFile(path string, take func(*v1.Event)) {
	file, err := os.Open(path)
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

// keep has the events written that the file lacks. One job waits at most, however many events come while the disk is slow.
func (c *chronicle) keep(all []*v1.Event) {
	if c.due.Swap(&all) == nil {
		c.writer.Add(func() { c.catchUp(*c.due.Swap(nil)) })
	}
}

// catchUp writes the new ones of all events behind the others. A file that has become long is made anew, and so is one in which a write
// failed: that may have left half a line.
func (c *chronicle) catchUp(all []*v1.Event) {
	lacking := all[sort.Search(len(all), func(i int) bool { return all[i].Number > c.last }):]
	if c.unkept = nil; c.file != nil && c.lines < len(all)+kept && write(c.file, lacking) == nil {
		c.lines += len(lacking)
	} else if err := c.rewrite(all); err != nil {
		c.log.Warn("an event cannot be kept", "error", err)
		c.unkept = all
	}
	c.last = all[len(all)-1].Number
	if !c.pending {
		c.pending = true
		time.AfterFunc(settle, func() { c.writer.Add(c.sync) })
	}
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
	if err = errors.Join(write(file, all), file.Sync()); err == nil {
		err = os.Rename(file.Name(), c.path)
	}
	if err != nil {
		return errors.Join(err, file.Close(), os.Remove(file.Name()))
	}
	c.file, c.lines = file, len(all)
	return nil
}

func write(file *os.File, events []*v1.Event) (err error) {
	var lines []byte
	for _, event := range events {
		if lines, err = (protojson.MarshalOptions{}).MarshalAppend(lines, event); err != nil {
			return err
		}
		lines = append(lines, '\n')
	}
	_, err = file.Write(lines)
	return err
}

func (c *chronicle) letGo() {
	if c.file != nil {
		_ = c.file.Close()
		c.file = nil
	}
}

// sheltered is how many events the refuge has at most. A life ends within a minute when its disk takes no more.
const sheltered = 200

// shelter leaves the newest events to the next life. A daemon that ends because of its disk could not write down there why it did (R10).
func (c *chronicle) shelter(all []*v1.Event) {
	if c.refuge == "" {
		return
	}
	file, err := os.OpenFile(c.refuge, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err == nil {
		err = errors.Join(write(file, all[max(0, len(all)-sheltered):]), file.Close())
	}
	if err != nil {
		c.log.Warn("the newest events cannot be left to the next daemon", "error", err)
	}
}

// closeTime is how long a disk that does not answer keeps a daemon from its end.
const closeTime = 5 * time.Second

// close returns when all events are written.
func (c *chronicle) close() {
	done := make(chan struct{})
	c.writer.Add(func() {
		if c.unkept != nil {
			c.catchUp(c.unkept)
		}
		c.letGo()
		close(done)
	})
	select {
	case <-done:
	case <-time.After(closeTime):
	}
}
