// Twincheck runs in the dom0 of a lab's host. It copies a running guest into a paused domain as the daemon does, and compares the two
// frame by frame at checkpoints.
//
//	twincheck GUEST TWIN [COMMAND]...
//
// GUEST and TWIN are numbers of domains. Each COMMAND is given to the shell, and followed by checkpoints. An HVM guest gets keys on its
// screen and its serial console all the time, and its devices are compared too.
//
//	twincheck reuse [FLAGS] GUEST
//
// checks the checkpoints that leave QEMU out, and needs no twin. GUEST has PV drivers, a CD drive and two serial ports. It gets keys,
// requests for its agent and other discs, and QEMU is saved after each such checkpoint. That state must equal the checkpoint's.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"

	"holdfast/xen/dom0/capture"
	"holdfast/xen/dom0/gueststate/platform"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/twin"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor/state"
)

// checkpoints follow each command. The first one meets its effect under way.
const checkpoints = 4

type check struct {
	xen         *hypercall.Xen
	from, to    hypercall.Domain
	guest       *capture.Guest
	twin        *twin.Twin
	rings       []state.Frame
	encoder     *state.Encoder
	emulated    bool
	differences int
}

func main() {
	log.SetOutput(os.Stdout)
	if len(os.Args) < 3 {
		log.Fatal("usage: twincheck GUEST TWIN [COMMAND]...")
	}
	if os.Args[1] == "reuse" {
		if err := checkReuse(os.Args[2:]); err != nil {
			log.Fatal(err)
		}
		return
	}
	c, err := open(os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(c.run(os.Args[3:]), c.guest.Close(), c.twin.Close()); err != nil {
		log.Fatal(err)
	}
	if c.differences > 0 {
		log.Fatalf("%d differences", c.differences)
	}
}

func open(from, to string) (*check, error) {
	a, errA := strconv.ParseUint(from, 10, 16)
	b, errB := strconv.ParseUint(to, 10, 16)
	x, errX := hypercall.Open()
	store, errS := xenstore.Open()
	if err := errors.Join(errA, errB, errX, errS); err != nil {
		return nil, err
	}
	c := &check{xen: x, from: hypercall.Domain(a), to: hypercall.Domain(b), encoder: state.NewEncoder(8192)}
	target, err := platform.NewTarget(x, store, c.to)
	if err != nil {
		return nil, err
	}
	c.rings = target.Rings()
	if c.twin, err = twin.Open(c.to); err != nil {
		return nil, err
	}
	if c.guest, err = capture.Open(store, c.from); err != nil {
		return nil, err
	}
	info, err := x.Info(c.from)
	if c.emulated = info.Emulated; err == nil && c.emulated {
		allowTransparent(c.guest)
		err = beginTyping(store, c.from, 20*time.Millisecond)
	}
	return c, err
}

// allowTransparent returns when the guest's kernel is verified.
func allowTransparent(g *capture.Guest) {
	for g.AllowTransparent(true); g.Verifying(); {
		time.Sleep(time.Second)
	}
}

func (c *check) run(commands []string) error {
	all, err := c.guest.All()
	if err != nil {
		return err
	}
	var pages state.Pages
	for batch := range slices.Chunk(all, state.PartPages) {
		pages.Reset()
		if err := errors.Join(c.guest.Read(batch, &pages), c.write(&state.Encoder{}, &pages)); err != nil {
			return err
		}
	}
	for _, command := range append([]string{"true"}, commands...) {
		if out, err := exec.Command("sh", "-ec", command).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
		for n := 1; n <= checkpoints; n++ {
			log.Printf("checkpoint %d after %q", n, command)
			if err := c.checkpoint(n == 1 || n == checkpoints); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *check) checkpoint(compare bool) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if err := c.guest.Stop(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.guest.Resume()) }()
	var pages state.Pages
	began := time.Now()
	machine, err := c.guest.Take(&pages)
	if err != nil {
		return err
	}
	if reused, _ := c.guest.ReusedDevices(); reused { // QEMU would go on taking keys during the comparison
		if machine.Devices, err = c.guest.SaveAnyway(); err != nil {
			return err
		}
	}
	log.Printf("took %d pages and %d absent ranges in %v", pages.Len(), len(pages.Absent), time.Since(began))
	if err := errors.Join(c.write(c.encoder, &pages), c.twin.Configure(&machine)); err != nil || !compare {
		return err
	}
	if err := c.compare(); err != nil || !c.emulated {
		return err
	}
	return c.compareDevices(ctx, machine.Devices) // last, when they have had the most time to change
}

// write takes pages through their encoding into the twin.
func (c *check) write(e *state.Encoder, pages *state.Pages) error {
	each := func(count int, encode func([]byte, *state.Pages, int) ([]byte, int)) error {
		for first := 0; first < count; {
			part, n := encode(nil, pages, first)
			changes, err := state.Decode(part)
			if err == nil {
				err = c.twin.Write(changes)
			}
			if err != nil {
				return err
			}
			first += n
		}
		return nil
	}
	if err := each(len(pages.Absent), e.EncodeAbsent); err != nil {
		return err
	}
	return each(pages.Len(), e.Encode)
}

// compare asks the hypervisor about every frame of both domains, and uses nothing that guest and twin have noted.
func (c *check) compare() error {
	endA, errA := c.xen.Frames(c.from)
	endB, errB := c.xen.Frames(c.to)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	var both []state.Frame
	frames, inA, inB := make([]state.Frame, hypercall.Batch), make([]bool, hypercall.Batch), make([]bool, hypercall.Batch)
	for first := uint64(0); first < max(endA, endB); first += hypercall.Batch {
		for i := range frames {
			frames[i] = state.Frame(first) + state.Frame(i)
		}
		if err := errors.Join(c.xen.Present(c.from, frames, inA), c.xen.Present(c.to, frames, inB)); err != nil {
			return err
		}
		for i, f := range frames {
			switch {
			case slices.Contains(c.rings, f):
			case inA[i] != inB[i]:
				c.differs("frame %#x: the guest has it: %t, the twin: %t", f, inA[i], inB[i])
			case inA[i]:
				both = append(both, f)
			}
		}
	}
	holes := 0
	for i := 1; i < len(both); i++ {
		if both[i] != both[i-1]+1 {
			holes++
		}
	}
	log.Printf("comparing %d pages around %d holes", len(both), holes)
	for batch := range slices.Chunk(both, hypercall.Batch) {
		if err := c.compareContent(batch); err != nil {
			return err
		}
	}
	return nil
}

func (c *check) compareContent(frames []state.Frame) error {
	a, err := c.xen.Map(c.from, frames, false)
	if err != nil {
		return err
	}
	b, err := c.xen.Map(c.to, frames, false)
	if err != nil {
		return errors.Join(err, a.Unmap())
	}
	for i, f := range frames {
		if a.Page(i) == nil || !bytes.Equal(a.Page(i), b.Page(i)) {
			c.differs("frame %#x has another content", f)
		}
	}
	return errors.Join(a.Unmap(), b.Unmap())
}

func (c *check) differs(format string, args ...any) {
	if c.differences++; c.differences <= 40 {
		log.Printf(format, args...)
	}
}
