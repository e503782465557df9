package campaign

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/faults"
	"holdfast/sim/disk"
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/daemon"
	"holdfast/xen/member"
	"holdfast/xen/testbed/fakehelper"
	"holdfast/xen/testbed/memnet"
	"holdfast/xen/testbed/memory"
	"holdfast/xen/testbed/storage"
)

// machine is a host or a witness, with the service manager that keeps its daemon running.
type machine struct {
	powerLostAt, powerBackAt time.Time

	w               *world
	label           string // in the plan
	index           byte
	witness, remote bool
	folder          string
	net             *memnet.Host
	xen             *memory.Host
	helper          *fakehelper.Machine

	storage      *storage.Storage
	diskFailures int // how often its disks have begun to fail flushes
	health       disk.Health
	identity     *member.Identity // nil: it has not joined
	former       string           // the member's name before it was reinstalled
	formerID     model.NodeID     // and its number
	installs     int
	boots        int
	process      *process   // nil: no daemon runs, and none is still ending
	lastEnd      *daemonEnd // nil: no daemon has ended
	guests       map[string]*guest
	volumes      map[string]string // the VM that each was last filled for, by path
	addedDisks   map[string]string // the disk that a volume is for, unless that is the first, by path
	foreign      map[string][]byte // the contents of the files that belong to no VM, by path
	configured   map[string]string // the path in VM.cfg, by VM
	unmarked     map[string]bool   // the probe guests of which it had files at a reinstallation
	image        *systemImage      // nil: none was taken
	superseded   bool              // a machine that joined later has its number
	isolated     bool              // all its links are cut
	reverted     bool              // it was restored from an image since the last probe
	revertedTo   time.Time         // when that image was taken
	fencing      fencing

	blockDevices, anonymous bool // its volumes stand for block devices, which may lack serial numbers
	reflinks                bool // its file system has them
	holes                   bool // its file system shows them
	off                     bool
	held                    bool // its daemon is not started again
	noDomains, noKernel     bool
	noGuests                bool // its domains only seem to run
	latent                  bool // it has a fault that shows only when the component is used
	lowOnSpace              bool
	// hadKernel is the daemon that ran when the kernel was removed. It finds that out only at its next periodic check.
	hadKernel *process

	port            port // on the guests' network
	portBrokenUntil time.Time
	portFaults      []span
	carrierLosses   []span // those of them that its daemon can see by itself
	microcode       microcode
	toolstackHangs  bool
	toolstackSeems  string // to its sensor, whatever is true: works or fails
	diskFailed      bool   // as a whole, so that a daemon can find out without using a copy
	lacksAddress    bool
}

// process is one run of a daemon.
type process struct {
	ctx            context.Context
	cancel         context.CancelFunc
	links, sockets *memnet.Stack
	version        string
	scrubs         bool // within seconds
	mount          *storage.Mount
	listening      map[string]string // the address on world.sockets, by path
	daemon         *daemon.Daemon    // nil until it takes orders
	diverged       []model.VMID      // the VMs of which its engine keeps a diverged copy
	frames         [][]byte          // from the guests' network, which it has not read yet
	beganAt        time.Time
	endedAt        time.Time         // zero while it runs
	history        map[string][]byte // what would survive of the files of the history, by path
}

// links are those that hosts have. A third one would only cost time.
var links = []model.Link{model.LinkA1, model.LinkManagement}

// address is in the loopback range, because "holdfast address" checks that the real machine has it.
func (m *machine) address(link model.Link) netip.Addr {
	return netip.AddrFrom4([4]byte{127, 0, 1 + byte(link), m.index})
}

func (w *world) newMachine(spec string) (*machine, error) {
	label, _, _ := strings.Cut(spec, ":")
	has := func(trait string) bool { return strings.Contains(spec, ":"+trait) }
	m := &machine{w: w, label: label, index: byte(len(w.machines) + 1), witness: has("witness"), remote: has("remote")}
	m.blockDevices, m.anonymous = has("serial") || has("anonymous"), has("anonymous")
	m.reflinks, m.holes, m.helper = has("reflinks"), has("holes"), fakehelper.New(label, m.rebootForRollout)
	m.folder, m.xen, m.guests = filepath.Join(w.folder, label), w.lan.NewHost(), map[string]*guest{}
	m.volumes, m.unmarked = map[string]string{}, map[string]bool{}
	m.addedDisks, m.foreign, m.configured = map[string]string{}, map[string][]byte{}, map[string]string{}
	m.fencing.clear()
	m.loadMicrocode(originalFeatures)
	m.net = w.network.NewHost(m.address(model.LinkA1), m.address(model.LinkManagement))
	if err := m.install(); err != nil {
		return nil, err
	}
	w.machines = append(w.machines, m)
	w.start(m.supervise)
	return m, nil
}

func (m *machine) configFile() string { return filepath.Join(m.storage.State(), "holdfast.toml") }
func (m *machine) apiSocket() string  { return filepath.Join(m.folder, "api") }

// install gives the machine an empty system disk. Each installation has a port of its own, as if the machine had got new addresses.
func (m *machine) install() (err error) {
	if m.storage, err = storage.New(m.folder, uint64(m.index)); err != nil {
		return err
	}
	m.installs++
	m.storage.WatchRenames(m.noteRename)
	if m.reflinks && m.blockDevices {
		m.storage.SetReflinks(storage.ReflinksInCopies)
	} else if m.reflinks {
		m.storage.SetReflinks(storage.ReflinksEverywhere)
	}
	if m.holes {
		m.storage.ShowHoles(!m.blockDevices)
	}
	m.changeDisks(m.health)
	c := member.Config{Network: member.Network{Management: m.address(model.LinkManagement).String(), Port: 9000 + m.installs}}
	if !m.witness && !m.remote {
		c.Network.A1 = m.address(model.LinkA1).String()
	}
	return c.Write(m.configFile())
}

func (m *machine) initPool() error {
	key, err := member.NewKey()
	if err != nil {
		return err
	}
	return m.setIdentity(&member.Identity{Pool: "pool", ID: 1, Name: m.label, Role: member.Host, Key: key, Founder: 1})
}

func (m *machine) setIdentity(i *member.Identity) error {
	for _, other := range m.w.machines {
		other.superseded = other.superseded || other.number() == i.ID
	}
	m.identity, m.superseded = i, false
	m.w.changed.Broadcast()
	return i.Write(m.storage.State())
}

func (m *machine) number() model.NodeID {
	if m.identity == nil {
		return model.NoNode
	}
	return m.identity.ID
}

// name returns what the pool calls the machine, or last did.
func (m *machine) name() string {
	if m.identity == nil {
		return m.former
	}
	return m.identity.Name
}

func (m *machine) serving() bool {
	return m.process != nil && m.process.daemon != nil && m.process.ctx.Err() == nil
}

// restartTime is how long systemd waits before it starts the daemon again.
const restartTime = 100 * time.Millisecond

func (m *machine) supervise() {
	for w := m.w; w.ctx.Err() == nil; {
		if m.off || m.held || m.identity == nil {
			w.changed.Wait()
			continue
		}
		p := &process{links: m.net.NewStack(), sockets: w.sockets.NewStack(), mount: m.storage.Mount(), listening: map[string]string{}}
		p.ctx, p.cancel = context.WithCancel(context.Background())
		m.process = p
		m.noteBeginning(p)
		cfg, err := m.config(p)
		if err == nil {
			w.unlocked(func() { err = daemon.Run(p.ctx, cfg) })
		}
		if p.ctx.Err() == nil {
			w.violate(RuleCrash, "the daemon of %s ended by itself: %v", m.label, err)
		}
		m.kill()
		m.rollBackHistory(p)
		m.process = nil
		w.changed.Broadcast()
		w.sleep(restartTime)
	}
}

// config returns the configuration of a real machine, but for devices in memory and shorter waits.
func (m *machine) config(p *process) (daemon.Config, error) {
	w := m.w
	file, err := member.ReadConfig(m.configFile())
	if err != nil {
		return daemon.Config{}, err
	}
	cfg := daemon.NewConfig(m.identity, file.Network.Addresses())
	timing := &cfg.Engine.Timing
	timing.RehomeAfter, timing.VoterLostAfter, timing.ColdStartAfter, timing.RepairAfter = 20*time.Second, 20*time.Second, 10*time.Second, 10*time.Second
	cfg.Engine.Pair.Epoch, cfg.Engine.Mirror.Linger = 50*time.Millisecond, 5*time.Second
	cfg.DirtyPoll, cfg.RecoveryTestTime, cfg.CheckpointMemory = time.Second, 2*time.Second, 64<<20
	cfg.Engine.Mirror.ActiveExtents = 1 // or these small disks would keep all their marks, and every resync would be a full one
	if !w.leases {
		cfg.Engine.Pair.Lease = 0 // the wait for earlier leases would hide races in the first second of a daemon
	}
	if p.scrubs = w.scrubs; p.scrubs {
		cfg.Engine.Mirror.Compare = 5 * time.Second
	}
	if w.sparse {
		cfg.Hooks.ExtentBytes = sparseExtentBytes
	}
	cfg.Quiet = true // a request that is replayed to a twin would be answered as if the twin had done the write
	cfg.State, cfg.Journal, cfg.Network, cfg.Log = m.storage.State(), p.mount.Journal(), p.links, w.log.With("at", m.label)
	cfg.Boot, cfg.Version = m.label+strconv.Itoa(m.boots), w.version()
	cfg.Installed, cfg.Helper = w.installed, m.helper.Serve
	cfg.Restart = func() { w.locked(func() { m.restart(p) }) }
	cfg.Hooks.Step, cfg.Hooks.Effect = w.observer(m.identity.ID, p), w.markEffect
	cfg.Hooks.Operation, p.version = m.operationObserver(p), cfg.Version
	cfg.Hooks.HistorySynced = m.syncObserver(p)
	cfg.Started = func(d *daemon.Daemon) { m.serve(p, d) }
	if !m.witness {
		cfg.Hypervisor, cfg.GuestConfigs = hypervisorOf{m.xen, m, p}, m.storage.State()
		cfg.Disks = daemon.Disks{Folder: m.storage.Copies(), Sockets: m.folder, Devices: p.mount}
		if m.blockDevices {
			cfg.Disks.Devices = storage.BlockDevices{Mount: p.mount, Anonymous: m.anonymous}
		}
		cfg.SystemRoot = w.systemRoot()
		cfg.Backups = member.Destinations{backupDestination: {Folder: w.backupFolder()}}
		cfg.BackupRoots = []string{w.folder}
		cfg.ListenDisk = func(path string) (net.Listener, error) { return m.listen(p, path) }
		cfg.Reset = func() error { w.start(m.reset); return nil }
		cfg.PowerOff = cfg.Reset // the UPS cuts the power, and restores it
	}
	return cfg, nil
}

func (w *world) version() string { return "1.0." + strconv.Itoa(w.packages) }

func (w *world) installed(context.Context) (version string, _ error) {
	w.locked(func() { version = w.version() })
	return version, nil
}

// noteDiverged is the only writer of p.diverged, and takes the mutex only for a change.
func (w *world) noteDiverged(self model.NodeID, p *process, n *engine.Node) {
	var diverged []model.VMID
	for _, c := range n.Pool().VMs() {
		if n.Diverged(c.VM).Has(self) {
			diverged = append(diverged, c.VM)
		}
	}
	if !slices.Equal(diverged, p.diverged) {
		w.locked(func() {
			p.diverged = diverged
			w.noteEffects()
		})
	}
}

// observer returns a hook that notes a member's diverged copies, and what it has applied while it leads the log.
func (w *world) observer(self model.NodeID, p *process) func(*engine.Node) {
	var noted uint64
	return func(n *engine.Node) {
		w.noteDiverged(self, p, n)
		state := n.Pool()
		if n.Leader() != self {
			noted = 0
			return
		}
		if state.Applied() == noted {
			return
		}
		noted = state.Applied()
		configs := map[string]pool.Config{}
		for _, c := range state.VMs() {
			configs[vmName(state.Document(model.DocumentKey{VM: c.VM, Number: node.DocumentDefinition}).Data)] = c
		}
		w.locked(func() {
			w.noteEffects()
			w.noteListings(configs)
			w.noteConfigs(configs)
			w.members, w.stored = state.Members().All(), storedStateOf(state)
			w.decisions++
			w.noteListedSnapshots()
			w.noteEffects()
		})
	}
}

// serve lets operators reach a daemon. Every client is root.
func (m *machine) serve(p *process, d *daemon.Daemon) {
	listener, err := m.listen(p, m.apiSocket())
	if err != nil {
		return // it was killed
	}
	root := func(net.Conn) (api.Principal, error) { return api.Principal{Name: "root", Role: api.Admin}, nil }
	server := api.Serve(listener, d.Operators(), m.w.log.With("at", m.label), root)
	context.AfterFunc(p.ctx, func() { _ = server.Close() })
	m.w.locked(func() { p.daemon, m.w.joinedAt = d, time.Now() })
}

// listen and dial stand for a Unix socket. They take the mutex.
func (m *machine) listen(p *process, path string) (l net.Listener, err error) {
	m.w.locked(func() {
		m.w.lastPort++
		p.listening[path] = netip.AddrPortFrom(localhost, m.w.lastPort).String()
		l, err = p.sockets.Listen(p.ctx, p.listening[path])
	})
	return l, err
}

func (m *machine) dial(ctx context.Context, path string) (net.Conn, error) {
	var address string
	m.w.locked(func() {
		if m.process != nil {
			address = m.process.listening[path]
		}
	})
	if address == "" {
		return nil, &net.OpError{Op: "dial", Net: "unix", Err: os.ErrNotExist}
	}
	return m.w.clients.Dial(ctx, "", address)
}

// kill is SIGKILL. The daemon is cut off before it is told to end, so that it cannot clean up.
func (m *machine) kill() {
	if p := m.process; p != nil {
		m.noteEnd(p, false)
		p.mount.Revoke()
		p.links.Close()
		p.sockets.Close()
		p.cancel()
	}
}

// restart has a daemon end in an orderly way.
func (m *machine) restart(p *process) {
	m.w.say("the daemon of %s restarts", m.label)
	m.w.unsettle(detectionTime)
	p.cancel()
}

func (m *machine) powerOff(loss faults.Unsynced) {
	if m.off {
		return
	}
	m.off, m.powerLostAt = true, time.Now()
	m.net.SetDown(true)
	if m.process != nil {
		m.noteEnd(m.process, loss != faults.UnsyncedKept)
		m.process.links.Drop()
	}
	m.kill()
	for _, g := range m.guests {
		if g.alive() {
			g.lostPower = time.Now()
		}
		g.end()
	}
	for c := range m.w.commands {
		if c.at == m {
			c.interrupt()
		}
	}
	m.xen.PowerOff()
	m.toolstackHangs = false
	m.fencing.clear()
	m.w.markIf(m.hasBlankBits(), markCutWithBlankMap)
	err := m.storage.PowerOff(loss)
	if m.blockDevices {
		err = errors.Join(err, m.storage.ResetWriteCounters())
	}
	if err != nil {
		m.w.violate(RuleCrash, "power off %s: %v", m.label, err)
	}
}

func (m *machine) powerOn() {
	if m.off {
		m.off, m.powerBackAt, m.w.survivorAlone = false, time.Now(), false
		m.boots++
		m.net.SetDown(false)
		m.xen.PowerOn()
	}
	m.w.changed.Broadcast()
}

const bootTime = 4 * time.Second

// reset is what a drill or a power-down does to a host.
func (m *machine) reset() {
	m.w.say("%s is reset", m.label)
	m.w.excuseMoves(nil)
	m.w.unsettle(bootTime + detectionTime)
	m.powerOff(faults.UnsyncedLost)
	m.w.sleep(bootTime)
	m.powerOn()
}

// crash resets the machine at a moment that the plan has not chosen. It does not need the mutex.
func (m *machine) crash() {
	m.w.start(func() {
		m.w.result.Faults++
		m.w.beginFault()
		m.reset()
	})
}

func (m *machine) breakDisks(h disk.Health) {
	m.latent = true
	m.changeDisks(h)
}

// changeDisks sets the health of all disks but the system's.
func (m *machine) changeDisks(h disk.Health) {
	if h.FailWrites != 0 {
		m.diskFailures++
	}
	m.health, h.Slow = h, m.w.diskLatency
	m.storage.ChangeAll(h)
}

var errOff = errors.New("the machine is off")

// usable returns why nobody can work in a host's dom0.
func (m *machine) usable() error {
	switch {
	case m.off:
		return errOff
	case m.witness:
		return fmt.Errorf("%s is no host", m.label)
	case m.health != disk.Health{} && !m.health.IgnoreFlush:
		return fmt.Errorf("the disks of %s fail", m.label)
	}
	return nil
}
