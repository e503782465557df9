package guest

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/checkpoint"
	"holdfast/xen/vm/guestnet"
)

// twin is the paused domain on a VM's second home that holds the guest's newest acknowledged state.
type twin struct {
	vm       *VM
	cancel   context.CancelFunc
	standby  *checkpoint.Standby
	listener *guestnet.Listener // nil until the domain exists
	dropped  bool               // mirrored packets, when the last checkpoint arrived
	sealedIn model.Gen          // the generation of its newest sealed checkpoint

	failures     int // of attempts to resume it
	firstFailure time.Time
	deviceModel  deviceModel

	domain *domain // it belongs to the worker
}

func (v *VM) createTwin() {
	v.dropPrecreated()
	ctx, cancel := context.WithCancel(v.env.Node.Context())
	t := &twin{vm: v, cancel: cancel, domain: &domain{}}
	t.standby = checkpoint.NewStandby(ctx, v.checkpointConfig(), t)
	if v.declinesTransparent() {
		t.standby.DeclineTransparent()
	}
	v.twin = t
	if v.volume != nil {
		v.volume.Offer(false)
	}
	definition := v.definition
	v.worker.Add(func() {
		creating, cancel := context.WithTimeout(ctx, toolstackTimeout)
		defer cancel()
		if err := v.create(creating, t.domain, definition, t.metadata()); err != nil {
			t.standby.Created(nil, err)
			return
		}
		listener := guestnet.NewListener(t.domain.nics)
		deviceModel := newDeviceModel(ctx, t.domain.Domain, t.deviceModelExited)
		v.env.Node.Post(func() { t.listener, t.deviceModel = listener, deviceModel })
		t.standby.Created(t.domain.Twin())
	})
}

func (t *twin) metadata() hypervisor.Memory {
	return hypervisor.Memory{VM: t.vm.ID(), Role: hypervisor.Standby}
}

func (v *VM) twinListener() *guestnet.Listener {
	if v.twin == nil || v.instance != nil {
		return nil
	}
	return v.twin.listener
}

// awaitsGuest reports whether the twin is the target of a live migration that may still succeed.
func (v *VM) awaitsGuest(c *pool.Config) bool {
	if v.twin == nil {
		return false
	}
	self := v.env.Node.Self()
	logIsBehind := c.Gen < v.twin.sealedIn // so it may not show this host as the secondary yet
	return (c.Secondary == self || c.Primary == self || logIsBehind) && v.twin.standby.InUse()
}

// dropTwin destroys the twin, if there is one.
func (v *VM) dropTwin() {
	t := v.twin
	if t == nil {
		return
	}
	v.twin = nil
	if v.volume != nil && v.instance == nil {
		v.volume.Withdraw()
		v.volume.Unplug()
	}
	t.remove()
}

func (t *twin) remove() {
	t.cancel()
	t.vm.worker.Add(func() {
		t.standby.Close()
		t.vm.remove(t.domain)
	})
}

// seal performs an EffectSeal. Without disks a checkpoint is one unit as soon as it is complete.
func (v *VM) seal(e *model.Effect) {
	if v.twin == nil || !v.twin.standby.Holds(e.Epoch) {
		return
	}
	v.twin.sealedIn = e.Gen
	ev := model.Event{Kind: model.EventSealed, ID: e.Session, Epoch: e.Epoch}
	t := v.twin
	needsCheck := t.standby.IsFinal(e.Epoch) && t.deviceModel.checker != nil
	if v.volume == nil {
		v.env.At(api.StageSealed)
		if needsCheck {
			t.acceptGuest(ev)
		} else {
			v.env.Later(ev)
		}
		return
	}
	v.volume.Seal(e.Seq, e.Flags.Has(model.FlagDurable), func(err error) {
		if v.env.Failed("seal a checkpoint with its disk writes", err); err != nil {
			ev.Flags = model.FlagError
		}
		v.env.At(api.StageSealed)
		if needsCheck && err == nil {
			t.acceptGuest(ev)
		} else {
			v.env.Step(ev)
		}
	})
}

// apply performs an EffectApply.
func (v *VM) apply(e *model.Effect) {
	if v.twin == nil || !v.twin.standby.Holds(e.Epoch) {
		return
	}
	written := func() error { return nil }
	if v.volume != nil {
		written = v.volume.Apply(e.Seq)
	}
	v.twin.standby.Apply(e, written)
}

// discard performs an EffectDiscard.
func (v *VM) discard(*model.Effect) {
	if v.twin != nil {
		v.twin.standby.Discard()
	}
	if v.volume != nil {
		v.volume.Discard()
	}
}

// activate performs an EffectActivate. If it fails the twin stays and the engine asks again, unless the twin is of no use.
func (v *VM) activate(e *model.Effect) {
	v.dropPrecreated()
	i, t, epoch := v.newInstance(e.Gen), v.twin, e.Epoch
	if i.fromTwin, v.twin = true, nil; v.volume != nil {
		v.volume.Discard()
	}
	disksReady := v.prepareDisks()
	v.env.Say(events.Decided)
	v.worker.Add(func() {
		said, corrupt, err := [][][]byte(nil), true, errors.New("there is no twin")
		if t != nil {
			said, err = t.resume(i, epoch, disksReady)
			corrupt = t.standby.IsCorrupt()
		}
		v.env.Failed("resume the guest from its checkpoint", err)
		v.env.Node.Post(func() {
			if err != nil {
				v.resumeFailed(t, err, corrupt)
			}
			if i.launched(err); v.running() == i {
				i.output.Replay(i.ctx, said)
			}
		})
	})
}

// resume turns the twin into the instance. It is for the worker.
func (t *twin) resume(i *instance, epoch model.Epoch, disksReady func() error) (said [][][]byte, err error) {
	defer t.standby.Disconnect()()
	if err := disksReady(); err != nil {
		return nil, err
	}
	if said, err = t.standby.Load(epoch); err != nil {
		return nil, err
	}
	i.domain = *t.domain
	if err := i.unpause(); err != nil {
		i.domain = domain{} // it is the twin's again
		return nil, errors.Join(err, t.domain.Remember(t.metadata()))
	}
	t.cancel()
	// To unmap the memory takes the host's processor for a while, and the guest needs that now.
	i.twinMemory = t.standby.HandOver()
	unmap := time.AfterFunc(guestnet.ReconnectTime, func() {
		t.vm.worker.Add(func() {
			if i.ctx.Err() == nil {
				i.closeTwinMemory()
			}
		})
	})
	context.AfterFunc(i.ctx, func() { unmap.Stop() })
	t.vm.env.At(api.StagePromoted)
	return said, nil
}
