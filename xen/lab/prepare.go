package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/lab/lock"
	"holdfast/xen/lab/machine"
)

// Prepared is what the hosts of a lab start from.
type Prepared struct {
	// Emulator is the path of the program that hosts run in.
	Emulator string
	Image    *image.Image
	// State of a ready host; nil when hosts boot cold.
	State *machine.State
	// GuestState is that of a host with a guest that serves; nil without.
	GuestState *machine.State
	// WitnessState is that of a witness that is ready; nil without one, or when it boots cold.
	WitnessState *machine.State
	// Services whose programs guests can have.
	Services []*image.Service
}

// states returns all saved states of it.
func (p *Prepared) states() (all []*machine.State) {
	for _, s := range []*machine.State{p.State, p.GuestState, p.WitnessState} {
		if s != nil {
			all = append(all, s)
		}
	}
	return all
}

// bootLimit is how long a cold boot may take before it counts as failed. On two free cores it takes half a minute.
const bootLimit = 5 * time.Minute

// Prepare makes what the cache does not have yet: the image, and the saved state of a host that booted from it.
func Prepare(ctx context.Context, c Config, say func(format string, args ...any)) (*Prepared, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	emulator, err := c.emulator(ctx, say) // first: without one nothing else is of use
	if err != nil {
		return nil, err
	}
	p := &Prepared{Emulator: emulator}
	if p.Image, p.Services, err = c.build(ctx, say); err != nil {
		return nil, err
	}
	if c.Cold {
		return p, nil
	}
	states := filepath.Join(c.store(), "states")
	if err := os.MkdirAll(states, 0o755); err != nil {
		return nil, err
	}
	held, err := lock.Await(ctx, filepath.Join(states, "lock"), "the lab's cache of states", say)
	if err != nil {
		return nil, err
	}
	defer held.Release()
	if left, err := filepath.Glob(filepath.Join(states, "making-*")); err == nil { // by somebody who was interrupted
		for _, dir := range left {
			_ = os.RemoveAll(dir)
		}
	}
	var witness sync.WaitGroup
	var witnessErr error
	if bare := *p; c.Witness { // it needs nothing of the hosts, which leave a processor idle
		witness.Go(func() {
			if p.WitnessState, witnessErr = c.state(ctx, &bare, states, Witness, nil, say); witnessErr != nil {
				witnessErr = fmt.Errorf("making the state of a ready witness: %w", witnessErr)
			}
		})
	}
	err = c.hostStates(ctx, p, states, say)
	witness.Wait()
	if err = cmp.Or(err, witnessErr); err != nil {
		return nil, err
	}
	return p, image.Prune(states, keepStates)
}

// build makes what the cache lacks of what machines and guests boot.
func (c *Config) build(ctx context.Context, say func(string, ...any)) (*image.Image, []*image.Service, error) {
	if c.Stock != nil {
		return c.buildStock(ctx, say)
	}
	im, err := image.Build(ctx, c.images(say))
	if err != nil {
		return nil, nil, err
	}
	services, err := BuildServices(ctx, *c, c.services(), say)
	return im, services, err
}

// hostStates adds the states of a ready host and, if the lab has a guest, of a host with that.
func (c *Config) hostStates(ctx context.Context, p *Prepared, states string, say func(string, ...any)) (err error) {
	if p.State, err = c.state(ctx, p, states, newHost, nil, say); err != nil {
		return fmt.Errorf("making the state of a ready host: %w", err)
	}
	if c.Guest == nil {
		return nil
	}
	if p.GuestState, err = c.state(ctx, p, states, newHost, c.Guest, say); err != nil {
		return fmt.Errorf("making the state of a host with a guest: %w", err)
	}
	return nil
}

// newHost is the name of a host whose state is saved for all.
const newHost = "new"

// state returns the state of a machine that is ready, which is newHost, with a guest that serves or without one, or the
// witness. It makes what the cache lacks. Its caller holds the cache's lock.
func (c *Config) state(ctx context.Context, p *Prepared, states, name string, g *Guest, say func(string, ...any)) (*machine.State, error) {
	what := p.Image.Key
	if g != nil {
		what += " " + g.Config() + g.Setup + g.Image
		for _, s := range p.Services {
			if slices.Contains(g.needs(), s.Name) {
				what += " " + s.Key
			}
		}
	}
	m := c.machine(p, name, "")
	key, err := machine.StateKey(ctx, m, fmt.Sprint(what, " ", c.Disk))
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(states, key)
	s := &machine.State{Path: filepath.Join(dir, "state")}
	if g != nil || c.Stock != nil {
		s.Disks = filepath.Join(dir, "disks")
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		image.Touch(dir)
		return s, err
	}
	space := uint64(stateSpace)
	if c.Stock != nil {
		space = stockStateSpace
	}
	if err := image.EnoughSpace(states, "the saved state of a host", space); err != nil {
		return nil, err
	}
	work, err := os.MkdirTemp(states, "making-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)
	if err := c.makeState(ctx, p, work, name, g, say); err != nil {
		return nil, err
	}
	return s, os.Rename(work, dir)
}

// stateSpace is what a saved state and the disks that belong to it need, in bytes.
const (
	stateSpace      = 1 << 30
	stockStateSpace = 3 << 30
)

// keepStates is the number of states that are kept, unless more were used lately.
const keepStates = 6

// hold gives the files that p names second names in a folder on the same disk, and returns p with those. So the lab can
// start its hosts again, whatever happens to the cache while it runs.
func (p *Prepared) hold(dir string) (*Prepared, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	held := *p
	im := *p.Image
	im.Dir = dir
	held.Image = &im
	for from, to := range map[string]string{p.Image.Xen(): im.Xen(), p.Image.Kernel(): im.Kernel(), p.Image.Dom0(): im.Dom0(), p.Image.Witness(): im.Witness()} {
		if err := os.Link(from, to); err != nil {
			return nil, err
		}
	}
	if err := os.Link(p.Image.Root(), im.Root()); err != nil && !errors.Is(err, os.ErrNotExist) { // only stock machines have one
		return nil, err
	}
	for name, state := range map[string]**machine.State{"state": &held.State, "witness-state": &held.WitnessState} {
		if *state == nil {
			continue
		}
		second := &machine.State{Path: filepath.Join(dir, name), Disks: (*state).Disks}
		if err := os.Link((*state).Path, second.Path); err != nil {
			return nil, err
		}
		*state = second
	}
	return &held, nil
}

// machine returns the configuration of the machine of a host, or of the witness. Its disks lie in a folder.
func (c *Config) machine(p *Prepared, host, disks string) machine.Config {
	if host == Witness {
		return c.witness(p, disks)
	}
	m := machine.Config{
		Name: host, Dir: c.Run, QEMU: p.Emulator, Xen: p.Image.Xen(), Kernel: p.Image.Kernel(), Initrd: p.Image.Dom0(),
		Memory: c.Memory, Dom0Memory: c.dom0Memory(), Processors: c.Processors, AVX: c.AVX, State: p.State,
	}
	if c.Stock != nil {
		m.Root = agent.StateDisk
	}
	for _, name := range diskNames() {
		m.Disks = append(m.Disks, ownDisk(disks, host, name))
	}
	m.Disks = append(m.Disks, imagesDisk(disks))
	return m
}

// ownDisk returns a disk that one machine has, with its file in a folder.
func ownDisk(disks, host, name string) machine.Disk {
	return machine.Disk{Name: name, Path: filepath.Join(disks, host+"-"+name+".img")}
}

// makeState starts a machine that is connected with nothing. It saves it into a folder when it is ready. One that is
// to have a guest serves by then.
func (c *Config) makeState(ctx context.Context, p *Prepared, into, name string, g *Guest, say func(string, ...any)) error {
	run, err := os.MkdirTemp("", "holdfast-state-") // with a short path
	if err != nil {
		return err
	}
	defer os.RemoveAll(run)
	disks := filepath.Join(into, "disks")
	if err := os.Mkdir(disks, 0o755); err != nil {
		return err
	}
	alone := Config{Run: run, Memory: c.Memory, Dom0Memory: c.Dom0Memory, Processors: c.Processors, AVX: c.AVX, Stock: c.Stock}
	m := alone.machine(&Prepared{Emulator: p.Emulator, Image: p.Image, State: p.State}, name, disks)
	if err := errors.Join(makeDisks(m, c.Disk), makeImages(imagesPath(disks), p.Services)); err != nil {
		return err
	}
	defer os.Remove(imagesPath(disks)) // every lab makes its own
	if c.Stock != nil {
		if err := fillStockDisks(m, p.Image, m.State); err != nil {
			return err
		}
	}
	if g != nil && g.Image != "" {
		if err := g.writeImage(ownDisk(disks, name, "data").Path); err != nil {
			return err
		}
	}
	switch {
	case name == Witness:
		say("booting the witness for the first time")
	case m.State == nil && c.Stock != nil:
		say("booting Debian with Xen %s for the first time; this takes minutes", c.Stock.xen())
	case m.State == nil:
		say("booting Xen for the first time; this takes half a minute on free processors")
	}
	boot, cancel := context.WithTimeoutCause(ctx, c.bootLimit(), fmt.Errorf("the host did not get ready within %v", c.bootLimit()))
	defer cancel()
	running, err := machine.Start(boot, m)
	if err != nil {
		return err
	}
	defer running.PowerOff()
	if err := running.WaitReady(boot, func(step string) { say("first boot: %s", step) }); err != nil {
		return err
	}
	if g != nil {
		if err := firstGuest(ctx, running, *g, say); err != nil {
			return err
		}
	}
	say("saving the state of the machine")
	return running.Save(ctx, filepath.Join(into, "state"))
}

// firstServe is how long a guest may take until it serves for the first time: a database makes its first data then.
const firstServe = 2 * serveLimit

// firstGuest starts a guest on a host that has no identity yet, and waits until it serves.
func firstGuest(ctx context.Context, m *machine.Machine, g Guest, say func(string, ...any)) error {
	limit := firstServe
	if g.Stock || g.Image != "" {
		limit = StockBootLimit
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the guest did not answer within %v", limit))
	defer cancel()
	a, err := m.Agent(ctx)
	if err != nil {
		return err
	}
	say("starting a %s guest for the first time", g.Kind)
	// The host needs an address on the guests' network to ask the guest.
	if err := a.Identify(ctx, agent.Identity{
		Name: "new", Addresses: map[string]string{"lan": Address("lan", MaxHosts) + "/24"},
	}); err != nil {
		return err
	}
	if err := StartGuest(ctx, a, g); err != nil {
		return err
	}
	say("the guest boots")
	if err := waitServes(ctx, through(a), g); err != nil {
		return err
	}
	_, err = output(ctx, a, "sync")
	return err
}

// makeDisks makes the disks of a machine that are not there yet, of size MiB.
func makeDisks(m machine.Config, size int) error {
	for _, d := range m.Disks {
		if d.ReadOnly {
			continue // shared by all
		}
		if err := machine.MakeDisk(d.Path, int64(size)<<20); err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
	}
	return nil
}

// copyDisks copies the disks that belong to a state to those of a machine, without their holes.
func copyDisks(m machine.Config, s *machine.State) error {
	saved := newHost
	if m.Name == Witness {
		saved = Witness
	}
	for _, d := range m.Disks {
		if d.ReadOnly {
			continue
		}
		if err := copySparse(ownDisk(s.Disks, saved, d.Name).Path, d.Path); err != nil {
			return err
		}
	}
	return nil
}

// copySparse copies a file and leaves out its holes.
func copySparse(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := out.Truncate(info.Size()); err != nil {
		return errors.Join(err, out.Close())
	}
	return errors.Join(copyData(out, from), out.Close())
}
