package guest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/recovery"
	"holdfast/xen/vm/volume"
)

// ServeRecovery receives the writes for a recovery copy from a connection, and closes it. It is not for the loop.
func (h *Host) ServeRecovery(from model.NodeID, conn net.Conn, deliver func(*model.Message)) {
	defer conn.Close()
	if n, err := h.cfg.Node, h.serveRecovery(from, conn, deliver); n.Context().Err() == nil {
		n.Log().Debug("a recovery stream has ended", "from", from, "reason", err)
	}
}

func (h *Host) serveRecovery(from model.NodeID, conn net.Conn, deliver func(*model.Message)) error {
	id, err := recovery.ReadHello(conn)
	if err != nil {
		return err
	}
	n := h.cfg.Node
	serve := func() error { return fmt.Errorf("this host has no recovery copy of VM %d for that primary", id) }
	err = n.Do(func() {
		if v := h.Find(id); v != nil && v.volume != nil && v.env.Config().Recovery == n.Self() && v.env.Config().Primary == from {
			serve = v.volume.AcceptRecovery(from, conn, deliver)
		}
	})
	if err != nil {
		return err
	}
	return serve()
}

// DefaultRecoveryTestTime is how long the guest of a recovery test has to run. Most systems that cannot boot have given up by then.
const DefaultRecoveryTestTime = 30 * time.Second

// recoveryTest is a domain without a network that runs on a snapshot of the recovery copy. The hypervisor remembers it as one that has
// never run, so the next daemon destroys it.
type recoveryTest struct {
	cancel context.CancelFunc
	disks  *volume.TestDisks
	domain domain // belongs to the worker
}

// startTest performs an EffectTestStart.
func (v *VM) startTest(e *model.Effect) {
	v.stopTest()
	ctx, cancel := context.WithCancel(v.env.Node.Context())
	t, id := &recoveryTest{cancel: cancel, disks: v.volume.OfferTest()}, e.ID
	definition, gen := v.cfg.Toolstack.Isolate(v.definition), v.env.Config().Gen
	v.test = t
	v.worker.Add(func() {
		err := v.bootTest(ctx, t, definition, gen)
		if err == nil {
			err = t.watch(ctx, v.testTime())
		}
		v.env.Node.Post(func() {
			if v.test == t {
				v.tested(id, err)
			}
		})
	})
}

func (v *VM) testTime() time.Duration { return cmp.Or(v.cfg.RecoveryTestTime, DefaultRecoveryTestTime) }

func (v *VM) bootTest(ctx context.Context, t *recoveryTest, definition hypervisor.Definition, gen model.Gen) error {
	ctx, cancel := context.WithTimeout(ctx, toolstackTimeout)
	defer cancel()
	select {
	case <-t.disks.Taken():
	case <-ctx.Done():
		return errors.New("the disk with the recovery copy does not respond")
	}
	devices, err := v.volume.Devices()
	if err := cmp.Or(t.disks.Err(), err); err != nil {
		return err
	}
	created, err := v.cfg.Toolstack.Create(ctx, definition, devices, hypervisor.Memory{VM: v.ID(), Role: hypervisor.Launching, Gen: gen})
	if err != nil {
		return err
	}
	if t.domain.Domain = created; ctx.Err() != nil {
		return ctx.Err() // after a fail-over the devices may be the VM's real disks
	}
	return created.Run()
}

// watch returns why the guest has not run for a time, or nil. Without a network, that is all that can be seen of it.
func (t *recoveryTest) watch(ctx context.Context, d time.Duration) error {
	for end := time.Now().Add(d); time.Now().Before(end); {
		select {
		case <-time.After(min(node.PollInterval, time.Until(end))):
		case <-ctx.Done():
			return ctx.Err()
		}
		state, err := t.domain.State()
		switch {
		case t.disks.Err() != nil:
			return t.disks.Err()
		case state == hypervisor.PoweredOff:
			return errors.New("the guest has powered off")
		case state == hypervisor.Rebooted:
			return errors.New("the guest has rebooted")
		case state == hypervisor.Crashed:
			return errors.New("the guest has crashed")
		case err != nil:
			return err
		}
	}
	return nil
}

// tested reports the outcome of the test. The engine then has it stopped.
func (v *VM) tested(id uint64, err error) {
	ev, disks := model.Event{Kind: model.EventTested, ID: id}, v.test.disks
	if err != nil {
		ev.Flags = model.FlagError
		v.env.Say(events.RecoveryTestFailed, events.Reason(err))
	} else {
		v.env.Say(events.RecoveryTestRan, v.testTime(), disks.Read.Load()>>10, disks.Written.Load()>>10)
	}
	v.env.Step(ev)
}

// stopTest ends the test, if there is one, and removes all that belongs to it.
func (v *VM) stopTest() {
	t := v.test
	if t == nil {
		return
	}
	v.test = nil
	t.cancel()
	v.volume.WithdrawTest(t.disks)
	v.worker.Add(func() { v.remove(&t.domain) })
}
