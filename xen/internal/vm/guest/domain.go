package guest

import (
	"context"
	"errors"
	"time"

	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/base/capability"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/vm/guestconfig"
	"holdfast/xen/internal/vm/guestnet"
)

const (
	// toolstackTimeout is how long the toolstack may take to create or destroy a domain.
	toolstackTimeout = 2 * time.Minute
	// destroyRetry is the pause before it is asked again to destroy one.
	destroyRetry = time.Second
)

// domain is a domain with its NICs. A twin or a precreated domain hands it to the instance that runs in it. Everything in this file is
// for the VM's worker.
type domain struct {
	hypervisor.Domain // nil: there is none
	nics              []guestnet.NIC
	cacheBypassed     bool
}

// create has the toolstack create a paused domain. What is left of it after an error is for remove.
func (v *VM) create(ctx context.Context, d *domain, definition hypervisor.Definition, metadata hypervisor.Memory) (err error) {
	var devices []guestconfig.Device
	if v.volume != nil {
		if devices, err = v.volume.Devices(); err != nil {
			return err
		}
	}
	if v.shared != nil {
		if devices, err = v.shared.Prepare(); err != nil {
			return err
		}
	}
	created, err := v.cfg.Toolstack.Create(ctx, definition, devices, metadata)
	if err != nil {
		return err
	}
	d.Domain = created
	if v.shared != nil {
		if err := v.shared.Track(created); err != nil {
			return err
		}
	}
	v.bypassHostCache(d)
	d.nics, err = v.port.Plug(created) // now, because it takes longer than all else that lets the domain run
	return err
}

// remove destroys a domain, however often the toolstack has to be asked: nothing else of the VM may be done before. The plugs go
// last, or a running guest could send without them. If the daemon ends first, the next one finds the domain.
func (v *VM) remove(d *domain) {
	for d.Domain != nil {
		ctx, cancel := context.WithTimeout(context.Background(), toolstackTimeout) // also when the daemon is about to end
		err := d.Destroy(ctx)
		cancel()
		if err == nil || errors.Is(err, hypervisor.ErrGone) {
			break
		}
		v.env.Failed("cannot destroy a domain; it stays cut off from the network", err)
		if !v.env.Node.Sleep(destroyRetry) {
			return
		}
	}
	v.port.Unplug(d.nics)
}

// bypassHostCache keeps writes to emulated disks on shared storage out of dom0's page cache, from which they could reach the disk after
// the guest has moved. A guest for which that fails still runs, and keeps all that it has flushed.
//
// Mirrored disks keep that cache, because Linux refuses O_DIRECT on a guest's memory, which fails the disk's DMA. To the guest it is
// the disk's write cache. QEMU flushes it for each checkpoint, and Volume.PrepareLaunch invalidates it on the other host.
func (v *VM) bypassHostCache(d *domain) {
	bypasser := capability.OfDomain(d.Domain).CacheBypasser
	if bypasser == nil || v.shared == nil || d.cacheBypassed {
		return
	}
	d.cacheBypassed = true
	if err := bypasser.BypassHostCache(); err != nil && !errors.Is(err, hypervisor.ErrGone) {
		v.env.Node.Post(func() {
			v.env.Say(events.HostCache, err)
		})
	}
}

// writeBackIfShutDown saves what a guest has left in that cache when it powered off or rebooted, because its disks are detached before
// its device model ends. Boot loaders and old systems never flush. QEMU does when it reopens a disk, and no DMA follows any more.
func writeBackIfShutDown(d hypervisor.Domain, state hypervisor.Ending) error {
	bypasser := capability.OfDomain(d).CacheBypasser
	if bypasser == nil || state != hypervisor.PoweredOff && state != hypervisor.Rebooted {
		return nil
	}
	return bypasser.BypassHostCache()
}

// hasEnded reports whether a domain's guest has powered off, rebooted or crashed.
func hasEnded(d hypervisor.Domain) (bool, error) {
	state, err := d.State()
	return state != hypervisor.Alive && state != hypervisor.Suspended, err
}
