package sharedstorage

import (
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/vmenv"
)

// Disks are the shared disks of one VM on this host.
type Disks struct {
	host  *Host
	env   *vmenv.Env
	disks []hypervisor.SharedDisk
	// probes run apart from the VM's other work, because they hang for as long as the storage does.
	probes *worker.Queue
	// servers are those of emulated disks, by name. They belong to the VM's worker.
	servers map[string]*server

	opening uint64 // the newest EffectOpen
	failure string // why the last one failed

	recording bool // the pool has yet to answer the order of followBacking
}

// New returns the disks of a VM, or nil if they are not shared.
func (h *Host) New(env *vmenv.Env, definition hypervisor.Definition) *Disks {
	if definition.Shared == nil {
		return nil
	}
	return &Disks{host: h, env: env, disks: definition.Shared.Disks, probes: h.node.NewWorker(), servers: map[string]*server{}}
}

// Failure returns why this host could not boot the guest when it last checked, or "".
func (d *Disks) Failure() string { return d.failure }

// Perform performs an effect on the VM's disks.
func (d *Disks) Perform(e *model.Effect) {
	switch id := e.ID; e.Kind {
	case model.EffectOpen:
		d.opening = id
		d.probes.AddOnce("open", d.open)
	case model.EffectDisk:
		d.probes.Add(func() { d.env.Later(model.Event{Kind: model.EventDisk, ID: id, Flags: errorFlag(d.probeRunning())}) })
	}
}

func errorFlag(err error) model.Flags {
	if err != nil {
		return model.FlagError
	}
	return 0
}

// open tells the engine whether the guest could boot here.
func (d *Disks) open() {
	err := d.host.checkWatchdog()
	if err == nil {
		err = d.verify(forBoot)
	}
	if err == nil {
		err = d.probe()
	}
	d.env.Node.Post(func() {
		failure := ""
		if err != nil {
			failure = events.Reason(err)
		}
		if failure != d.failure {
			d.env.Failed("check the shared storage", err)
		}
		d.failure = failure
		d.env.Step(model.Event{Kind: model.EventOpened, ID: d.opening, Flags: errorFlag(err)})
	})
}

// A failed probe costs a running guest a reboot, so a single error does not count.
const probeTries, probeDelay = 3, 100 * time.Millisecond

func (d *Disks) probe() (err error) {
	for range probeTries {
		if err = d.each(d.host.storage.ProbeDisk); err == nil || !d.env.Node.Sleep(probeDelay) {
			break
		}
	}
	return err
}

// probeRunning is probe for the disks of a running guest, which must be writable too.
func (d *Disks) probeRunning() error {
	if err := d.probe(); err != nil {
		return err
	}
	found, err := d.identify()
	if err != nil {
		return nil // the disks have answered, so this is no reason to reboot the guest
	}
	d.env.Node.Post(func() { d.followBacking(found) })
	return d.checkWritable(found)
}

func (d *Disks) each(do func(path string) error) error {
	for _, disk := range d.disks {
		if err := do(disk.Path); err != nil {
			return err
		}
	}
	return nil
}

// Poll has the storage of a running guest probed. The engine watches storage through the requests of its guest, which it does not see
// here, so the probe is presented as one. The engine ignores it while the previous one is under way.
func (d *Disks) Poll() {
	if d.host.storage != nil {
		d.env.Later(model.Event{Kind: model.EventRequest, IO: model.IO{ID: 1, Op: model.OpRead, Count: 1}})
	}
}

// ErrUnfenced is returned for a guest that must not boot, because nothing would keep two hosts from writing to its disks.
var ErrUnfenced = errors.New("its disks are shared storage, and the watchdog of this host is not running")

// Fenced reports whether the watchdog resets this host if it loses its lease.
func (h *Host) Fenced() bool { return h.watchdog.armed() }

// The methods below are for the VM's worker.

// Prepare returns the devices for a new domain, after it has dropped what this host has cached of them. A boot loader, a loop device
// or QEMU would otherwise read what was there before the other host ran the guest.
func (d *Disks) Prepare() (devices []guestconfig.Device, err error) {
	d.Close()
	if err := errors.Join(d.endEmulated(), d.verify(forBoot)); err != nil {
		return nil, err
	}
	for _, disk := range d.disks {
		devices = append(devices, guestconfig.Device{Path: disk.Path})
	}
	return devices, d.each(d.host.storage.InvalidateDisk)
}

// Track records a domain for Fence, before it may write as the VM's instance.
func (d *Disks) Track(domain hypervisor.Domain) error {
	var paths []string
	for _, disk := range d.disks {
		if !disk.ReadOnly {
			paths = append(paths, disk.Path)
		}
	}
	return d.host.storage.TrackWriter(d.env.Name, domain, paths)
}

// Untrack undoes Track for a guest that is handed back.
func (d *Disks) Untrack() {
	d.env.Failed("remove the record of the guest", d.host.storage.UntrackWriter(d.env.Name))
}

const (
	// fencePoll is how often the hypervisor is asked whether the requests of a destroyed guest have ended.
	fencePoll = 100 * time.Millisecond
	// fencePatience is after what time operators are told that they have not.
	fencePatience = 30 * time.Second
)

// Fence waits until no write of a guest on this host can reach the disks any more. The other home may boot the VM at once then, so
// there is no time limit. It returns false if the daemon ends first.
func (d *Disks) Fence() bool {
	n := d.env.Node
	if d.host.storage == nil {
		return true // no guest has run here
	}
	for began, told := time.Now(), false; ; {
		err := d.endEmulated()
		if err == nil {
			err = d.host.storage.Fence(n.Context(), d.env.Name)
		}
		if err == nil {
			return true
		}
		if !told && time.Since(began) >= fencePatience {
			told = true
			n.Post(func() {
				d.env.Say(events.StorageHung, events.Reason(err))
			})
		}
		if !n.Sleep(fencePoll) {
			return false
		}
	}
}
