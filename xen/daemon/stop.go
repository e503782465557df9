package daemon

import (
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// shutdownTime is a VM's document with the time that the newest stop order allows its guest. It is in the pool's log before the order is, so the
// guest's host has it also after a restart of its daemon.
type shutdownTime struct {
	Seconds *uint32   `json:"seconds,omitempty"` // nil: the engine's default
	Gen     model.Gen `json:"generation"`        // the VM's, when the order was given
}

func shutdownTimeKey(id model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: id, Number: documentShutdownTime}
}

// stop plans to switch a VM off. If its guest is shutting down already, an order with a time replaces the time that is left.
func (o *operators) stop(r *v1.DoRequest) (plan, *v1.DoResponse) {
	p, refused := o.aboutVM(model.OrderStop, r.GetStop(), "switch %s off", "%s shuts down and stays off until it is started again.", "stop")
	if refused != nil {
		return p, refused
	}
	d, key, seconds := o.d, shutdownTimeKey(p.order.VM), r.ShutdownSeconds
	var stored shutdownTime
	if d.read(key, &stored); stored.Seconds == nil && seconds == nil {
		return p, nil
	}
	c := d.node.Pool().VM(p.order.VM)
	if seconds != nil {
		if refused := d.refuseOldHosts(model.Nodes(c.Primary), "allows every guest a minute to shut down"); refused != nil {
			return p, refused
		}
		if d.look().unsettled(&c).Has(c.Primary) && !r.UntilBoot {
			p.order = d.write(key, shutdownTime{seconds, c.Gen})
			return p, nil
		}
	}
	if code, why := d.node.Judge(&p.order); code != model.CodeNone {
		return p, o.explain(code, why, &p)
	}
	p.prepare = func(ctx context.Context) error {
		return d.rewrite(ctx, func() (model.Order, error) {
			return d.write(key, shutdownTime{seconds, d.node.Pool().VM(c.VM).Gen}), nil
		})
	}
	return p, nil
}

// refuseOldHosts refuses an order that some hosts would not carry out as it is meant, because their release is too old. lacks says how it falls short.
func (d *Daemon) refuseOldHosts(hosts model.NodeSet, lacks string) *v1.DoResponse {
	for _, other := range d.node.Others() {
		if hosts.Has(other.ID) && other.Heard && other.Protocol < model.Protocol7 {
			return refuse(model.CodeOldMember, d.memberName(other.ID)+" runs an earlier release, which "+lacks+". Upgrade it first.", "holdfast status")
		}
	}
	return nil
}

// shutDown performs an EffectShutdown.
func (v *vm) shutDown() {
	if v.instance == nil {
		return
	}
	v.askedOff, v.forcedOff = time.Now(), false
	v.instance.powerOff()
	v.applyShutdownTime()
}

// applyShutdownTime tells the engine how long a guest that is shutting down may take from now on.
func (v *vm) applyShutdownTime() {
	var allowed shutdownTime
	if v.instance == nil || !v.instance.ends || !v.d.read(shutdownTimeKey(v.id), &allowed) || allowed.Seconds == nil {
		return
	}
	// A member of an earlier release leaves the document as it is, so after a stop and a start it may belong to the order before. In that doubt the
	// guest gets the longer time.
	doubt := v.d.node.Pool().VM(v.id).Gen > allowed.Gen+2
	if !doubt || time.Duration(*allowed.Seconds)*time.Second > v.d.cfg.Engine.Timing.ShutdownAfter {
		v.tell(model.Event{Kind: model.EventShutdownTime, Count: *allowed.Seconds})
	}
}

// noteForcedOff comes before an EffectDestroy. A guest that was asked to shut down, and is still there, loses its power.
func (v *vm) noteForcedOff() {
	if i := v.instance; i == nil || !i.ends {
		return
	}
	v.forcedOff = true
	v.d.operators.say(warning, "forced-off", v.definition.Name, v.d.memberName(v.d.cfg.Engine.ID),
		"%s had not shut down after %v and was destroyed, as in a power cut. Check its file systems. A longer time is set with stop --timeout.",
		v.definition.Name, time.Since(v.askedOff).Round(time.Second))
}

// describeStop says how far a VM that is off has come with that.
func (w *view) describeStop(v *v1.VM, c *pool.Config) {
	if !w.unsettled(c).Empty() {
		v.Ending, v.Note = true, "is just being switched off"
	}
	primary, _ := w.d.homeStates.of(c, c.Primary)
	v.ForcedOff = primary.Forced
}
