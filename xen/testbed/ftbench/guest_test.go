package ftbench

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"time"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// contextBytes is about the size of a small guest's processor state.
const contextBytes = 4096

// guest is a running guest and its client. It rewrites all of its pages by switching between two prepared images. That takes no time,
// so the guest's own work is in neither the CPU figures nor the latency.
type guest struct {
	images [2]ram
	frames []state.Frame
	plug   *plug
	qemu   *devicemodel.Model // nil: it has none

	mu        sync.Mutex
	progress  sync.Cond // signals a resume or an unpause
	version   uint64    // the number of rewrites; it selects the image
	dirty     bool      // all pages have changed since the last Changed or Take
	busy      bool      // it rewrites its pages after each checkpoint
	paused    bool      // by the throttle
	suspended time.Time // zero: it runs
	samples   samples
}

// samples are what guests and their clients have measured.
type samples struct {
	Pauses    []time.Duration // of each checkpoint
	Latencies []time.Duration // of each reply
	Resyncs   int             // copies of all memory
}

var (
	_ hypervisor.Source    = (*guest)(nil)
	_ hypervisor.Throttler = (*guest)(nil)
)

func newGuest(images [2]ram) *guest {
	g := &guest{images: images, frames: make([]state.Frame, images[0].pages()), plug: &plug{passes: true}}
	g.progress.L = &g.mu
	for i := range g.frames {
		g.frames[i] = state.Frame(i)
	}
	return g
}

func (g *guest) memory() ram { return g.images[g.version%2] }

func (g *guest) runs() bool { return g.suspended.IsZero() && !g.paused }

// waitFor returns with mu held, as soon as the condition is true.
func (g *guest) waitFor(condition func() bool) {
	g.mu.Lock()
	for !condition() {
		g.progress.Wait()
	}
}

// rewrite changes all pages as soon as the guest runs. With busy, it does so again after each checkpoint.
func (g *guest) rewrite(busy bool) {
	g.waitFor(g.runs)
	defer g.mu.Unlock()
	g.version++
	g.dirty, g.busy = true, busy
}

// client sends requests until the process ends, each at a random time of up to think after the previous reply. The guest replies at once
// whenever it runs, so all of the latency is added by protection.
func (g *guest) client(think time.Duration) {
	reply := make(chan struct{}, 1)
	for {
		if think > 0 {
			time.Sleep(rand.N(think))
		}
		sent := time.Now()
		g.waitFor(g.runs)
		g.plug.send(reply)
		g.mu.Unlock()
		<-reply
		latency := time.Since(sent)
		g.mu.Lock()
		g.samples.Latencies = append(g.samples.Latencies, latency)
		g.mu.Unlock()
	}
}

// awaitCheckpoints returns when the guest resumes from a checkpoint, once it has enough samples and the time has passed. A measurement
// between two such moments covers whole epochs.
func (g *guest) awaitCheckpoints(checkpoints int, least time.Duration) {
	end := time.Now().Add(least)
	for {
		g.mu.Lock()
		for seen := len(g.samples.Pauses); len(g.samples.Pauses) == seen; {
			g.progress.Wait()
		}
		enough := len(g.samples.Pauses) >= checkpoints && len(g.samples.Latencies) > 0
		g.mu.Unlock()
		if enough && !time.Now().Before(end) {
			return
		}
	}
}

// moveSamples adds the guest's samples to all, and forgets them.
func (g *guest) moveSamples(all *samples) {
	g.mu.Lock()
	defer g.mu.Unlock()
	all.Pauses = append(all.Pauses, g.samples.Pauses...)
	all.Latencies = append(all.Latencies, g.samples.Latencies...)
	all.Resyncs += g.samples.Resyncs
	g.samples = samples{}
}

// digest identifies the content of a guest's or a twin's memory.
type digest struct {
	Version  uint64
	Checksum uint32
}

func (g *guest) digest() digest {
	g.mu.Lock()
	version, memory := g.version, g.memory()
	g.mu.Unlock()
	return digest{version, checksum(memory)} // an image never changes
}

// spotChecksum returns the checksum of one page, which is a different one in each version.
func spotChecksum(memory ram, version uint64) uint32 {
	return checksum(memory.page(int(version % uint64(memory.pages()))))
}

func (g *guest) All() ([]state.Frame, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.samples.Resyncs++
	return g.frames, nil
}

func (g *guest) Changed() ([]state.Frame, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.dirty {
		return nil, nil
	}
	g.dirty = false
	return g.frames, nil
}

func (g *guest) Dirty() (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.dirty {
		return 0, nil
	}
	return len(g.frames), nil
}

func (g *guest) Read(frames []state.Frame, pages *state.Pages) error {
	g.mu.Lock()
	memory := g.memory()
	g.mu.Unlock()
	copyPages(pages, frames, func(i int) []byte { return memory.page(int(frames[i])) })
	return nil
}

func (g *guest) Take(pages *state.Pages) (state.Machine, error) {
	return g.TakeWithin(pages, func([]state.Frame) error { return nil })
}

// TakeWithin passes the version and a spot checksum as the processors' state, so that the twin can check each checkpoint.
func (g *guest) TakeWithin(pages *state.Pages, admit func([]state.Frame) error) (state.Machine, error) {
	changed, err := g.Changed()
	if err == nil {
		err = admit(changed)
	}
	if err == nil {
		err = g.Read(changed, pages)
	}
	var devices []byte
	if err == nil && g.qemu != nil {
		devices, err = g.qemu.Save()
	}
	if err != nil {
		return state.Machine{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	machine := state.Machine{Context: make([]byte, contextBytes), Devices: devices}
	binary.LittleEndian.PutUint64(machine.Context, g.version)
	binary.LittleEndian.PutUint32(machine.Context[8:], spotChecksum(g.memory(), g.version))
	return machine, nil
}

func (g *guest) Stop(context.Context) error {
	if err := g.update(func() { g.suspended = time.Now() }); err != nil || g.qemu == nil {
		return err
	}
	return g.qemu.Stop()
}

func (g *guest) Resume() error {
	if g.qemu != nil {
		if err := g.qemu.Continue(); err != nil {
			return err
		}
		defer g.qemu.PrepareNext()
	}
	return g.update(func() {
		g.samples.Pauses = append(g.samples.Pauses, time.Since(g.suspended))
		g.suspended = time.Time{}
		if g.busy {
			g.version++
			g.dirty = true
		}
	})
}

func (g *guest) Pause() error   { return g.update(func() { g.paused = true }) }
func (g *guest) Unpause() error { return g.update(func() { g.paused = false }) }
func (g *guest) Close() error   { return nil }

func (g *guest) update(change func()) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.progress.Broadcast()
	return nil
}
