package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"holdfast/xen/dom0/capture"
	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/privcmd"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor/state"
)

const (
	// Input comes seldom enough for most checkpoints to leave QEMU out.
	reuseKeyInterval = 700 * time.Millisecond
	// One checkpoint in discInterval is followed at once by a change of the disc.
	discInterval = 50
	discImage    = "/tmp/twincheck.iso"
	longestEpoch = 4 * time.Millisecond
	// The check fails after so many checkpoints in a row without a comparison.
	mostUncompared = 500
)

// reuseCheck saves QEMU after each checkpoint that has left it out, and compares the two states.
type reuseCheck struct {
	domain hypercall.Domain
	guest  *capture.Guest
	calls  privcmd.Counter // of QEMU, also if the guest has a blind one
	blind  blindCounter
	pages  state.Pages
	disc   string

	taken, reused, compared, differences int
	lastCompared                         int // the number of that checkpoint
}

// blindCounter is a planted bug: it counts only the hypercall with which QEMU resumes after each checkpoint.
type blindCounter struct{ resumes uint64 }

func (b *blindCounter) Count() (uint64, error) { return b.resumes, nil }
func (b *blindCounter) Close()                 {}

func checkReuse(arguments []string) error {
	flags := flag.NewFlagSet("twincheck reuse", flag.ExitOnError)
	count := flags.Int("count", 1000, "how many states to compare")
	limit := flags.Duration("limit", time.Hour, "when to end, even with fewer")
	blind := flags.Bool("blind", false, "plant a bug that hides QEMU's interrupts, and end at the first difference")
	_ = flags.Parse(arguments) // it exits on an error
	number, err := strconv.ParseUint(flags.Arg(0), 10, 16)
	if err != nil {
		return err
	}
	c := &reuseCheck{domain: hypercall.Domain(number)}
	if err := c.open(*blind); err != nil {
		return err
	}
	for end := time.Now().Add(*limit); err == nil && c.compared < *count && time.Now().Before(end); {
		if err = c.epoch(); *blind && c.differences > 0 {
			break
		}
	}
	log.Printf("%d checkpoints, %d without QEMU, %d compared, %d differences", c.taken, c.reused, c.compared, c.differences)
	return errors.Join(err, c.guest.Close())
}

func (c *reuseCheck) open(blind bool) error {
	store, err := xenstore.Open()
	if err != nil {
		return err
	}
	text, _ := store.Read(fmt.Sprintf("/local/domain/%d/image/device-model-pid", c.domain))
	pid, err := strconv.Atoi(text)
	if err != nil {
		return fmt.Errorf("the process of its QEMU: %w", err)
	}
	if c.calls, err = privcmd.CountCalls(pid); err != nil {
		return err
	}
	if blind {
		privcmd.CountCalls = func(int) (privcmd.Counter, error) { return &c.blind, nil }
	}
	if err := os.WriteFile(discImage, make([]byte, 1<<20), 0o644); err != nil {
		return err
	}
	if c.guest, err = capture.Open(store, c.domain); err != nil {
		return err
	}
	allowTransparent(c.guest)
	if err := beginTyping(store, c.domain, reuseKeyInterval); err != nil {
		return err
	}
	return beginAgentRequests(store, c.domain, reuseKeyInterval)
}

func (c *reuseCheck) epoch() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := c.guest.Stop(ctx); err != nil {
		return err
	}
	if err := errors.Join(c.takeAndCompare(), c.guest.Resume()); err != nil {
		return err
	}
	c.blind.resumes++
	if c.taken-c.lastCompared >= mostUncompared {
		return c.whyUncompared()
	}
	if c.taken%discInterval == 0 {
		return c.changeDisc()
	}
	time.Sleep(rand.N(longestEpoch))
	return nil
}

func (c *reuseCheck) whyUncompared() error {
	if _, reason := c.guest.Method(); reason != "" {
		return fmt.Errorf("the checkpoints are cooperative: %s", reason)
	}
	calls, err := c.calls.Count()
	return errors.Join(err, fmt.Errorf("none of the last %d checkpoints could be compared. QEMU has made %d hypercalls in all %d, "+
		"and an idle one makes two in each", mostUncompared, calls, c.taken))
}

func (c *reuseCheck) changeDisc() error {
	if c.disc == "" {
		c.disc = discImage
	} else {
		c.disc = ""
	}
	return devicemodel.ChangeDisc(c.domain, c.disc)
}

func (c *reuseCheck) takeAndCompare() error {
	before, err := c.calls.Count()
	if err != nil {
		return err
	}
	c.pages.Reset()
	machine, err := c.guest.Take(&c.pages)
	if err != nil {
		return err
	}
	c.taken++
	if reused, unavailable := c.guest.ReusedDevices(); !reused {
		return unavailable
	}
	c.reused++
	present, err := c.guest.SaveAnyway()
	if err != nil {
		return err
	}
	// The command stop makes one hypercall. Any other may be for input that came after the checkpoint, which rightly lacks that.
	if after, err := c.calls.Count(); err != nil || after != before+1 {
		return err
	}
	c.compared++
	c.lastCompared = c.taken
	if taken, present := withoutClocks(machine.Devices), withoutClocks(present); !bytes.Equal(taken, present) {
		c.differences++
		log.Printf("checkpoint %d: %s", c.taken, firstDifference(taken, present))
	}
	return nil
}

// firstDifference also shows the bytes before it, which usually have the name of the device.
func firstDifference(a, b []byte) string {
	at := 0
	for at < min(len(a), len(b)) && a[at] == b[at] {
		at++
	}
	const before, after = 200, 16
	return fmt.Sprintf("after %q the state has % x, and QEMU % x",
		a[max(at-before, 0):at], a[at:min(at+after, len(a))], b[at:min(at+after, len(b))])
}
