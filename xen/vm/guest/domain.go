package guest

import (
	"context"
	"errors"
	"time"

	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/guestnet"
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
	writesThrough     bool // see setWriteThrough; it belongs to the loop once the guest runs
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
	d.writesThrough = v.setWriteThrough(ctx, created)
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

// hasEnded reports whether a domain's guest has powered off, rebooted or crashed.
func hasEnded(d hypervisor.Domain) (bool, error) {
	state, err := d.State()
	return isEnd(state), err
}

func isEnd(state hypervisor.Ending) bool {
	return state != hypervisor.Alive && state != hypervisor.Suspended
}
