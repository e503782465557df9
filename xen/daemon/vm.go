package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/budget"
)

// vm is what this host has of one VM:
//
//	            EffectStart, or taken over
//	nothing ──────────────────────────────► instance   the domain that runs it
//	   │  ▲                                  │    ▲
//	   │  └────── EffectDestroy, or ended ───┘    │ EffectActivate
//	   │  first part of a copy arrives            │
//	   └────────────────────────────────────► standby  the paused domain that could
//
// A boot begins with a draft, which may be older than the decision. A vm belongs to the loop; its worker does all that touches domains, in order.
type vm struct {
	d           *Daemon
	id          model.VMID
	definition  hypervisor.Definition
	since       model.Gen // no VM that was forgotten in an earlier generation is this one, though it had the number
	worker      worker
	instance    *instance
	standby     *standby
	draft       *draft   // made ahead; there is neither instance nor standby then
	storage     *storage // nil: it has no disk
	way         way
	unfit       model.NodeSet  // where it cannot go on from memory, as the engine was told
	memory      budget.Account // for its checkpoints
	twinTrouble twinTrouble
	resyncs     bool // a resync has begun, and has not come halfway

	offline   offlineCopy
	askedOff  time.Time // when its guest was asked to shut down
	forcedOff bool      // and it was destroyed, because it did not
}

func (d *Daemon) newVMOf(id model.VMID, definition hypervisor.Definition) *vm {
	state := d.node.Pool()
	v := &vm{d: d, id: id, definition: definition, since: max(state.VM(id).Gen, state.Past(id)+1)}
	v.memory = d.budget.Account()
	v.way.from = d.cfg.Engine.ID
	if v.storage = v.newStorage(definition.Disks); v.storage != nil {
		v.storage.held.UseMemory(&heldMemory{account: &v.memory})
	}
	v.loadBaseline()
	d.vms[id] = v
	return v
}

// vm returns what there is of a VM, nil on a witness or for one that nobody has described.
func (d *Daemon) vm(id model.VMID) *vm {
	v := d.vms[id]
	if v != nil || d.cfg.Hypervisor == nil {
		return v
	}
	if definition, known := d.definition(id); known {
		v = d.newVMOf(id, definition)
	}
	return v
}

// waits reports whether a paused domain has the VM's disks, in case it is needed.
func (v *vm) waits() bool { return v.standby != nil || v.draft != nil }

// tell gives the engine an event about the VM.
func (v *vm) tell(ev model.Event) {
	ev.VM = v.id
	v.d.later(ev)
}

// failed says that something about the VM went wrong. That a domain is gone others say.
func (v *vm) failed(what string, err error) {
	if err != nil && !errors.Is(err, hypervisor.ErrGone) && !errors.Is(err, context.Canceled) {
		v.d.log.Error(what, "vm", v.definition.Name, "error", err)
	}
}

// giveUp ends the daemon, because the engine could not know that something was not done. To it that is a crash, from which the next life
// recovers. It is for errors of the whole member only; vm_errors.go has those of one VM.
func (d *Daemon) giveUp(what string, err error) {
	if err != nil {
		d.fatal(fmt.Errorf("%s: %w", what, err))
	}
}

// toolTime is how long the toolstack may take to make or end a domain.
const toolTime = 2 * time.Minute

// againAfter is the pause before the toolstack is asked once more to end a domain.
const againAfter = time.Second

// remove ends a domain, however often the toolstack has to be asked: nothing else of the VM may be done before. It returns false if the daemon ends
// first; the next life finds the domain then.
func (v *vm) remove(domain hypervisor.Domain) (gone bool) {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), toolTime) // also when the daemon is about to end
		err := domain.Destroy(ctx)
		cancel()
		if err == nil || errors.Is(err, hypervisor.ErrGone) {
			return true
		}
		v.failed("a domain could not be ended, and is still kept from the network", err)
		select {
		case <-time.After(againAfter):
		case <-v.d.ctx.Done():
			return false
		}
	}
}

// perform does what the engine decided about the VM.
func (v *vm) perform(e *model.Effect) {
	switch e.Kind {
	case model.EffectStart:
		v.boot(e.Gen)
	case model.EffectActivate:
		v.activate(e.Gen, e.Epoch)
	case model.EffectDestroy:
		v.noteForcedOff()
		v.destroy(e.ID)
	case model.EffectShutdown:
		v.shutDown()
	case model.EffectAdopt:
		v.adopt(e.Gen, e.Flags.Has(model.FlagOn))
	case model.EffectPrecopy:
		v.precopy(e)
	case model.EffectCapture:
		v.capture(e)
	case model.EffectHold, model.EffectPass, model.EffectDrop, model.EffectMark, model.EffectRelease:
		v.order(e.Kind)
	case model.EffectAnnounce:
		v.lead(model.NoNode)
	case model.EffectVia:
		v.lead(e.Node)
	case model.EffectForward:
		from := e.Node
		if !e.Flags.Has(model.FlagOn) {
			from = model.NoNode
		}
		v.carry(from)
	case model.EffectSeal:
		v.seal(e)
	case model.EffectApply:
		v.apply(e)
	case model.EffectDiscard:
		v.discard()
		if v.storage != nil {
			v.storage.discard()
		}
	case model.EffectErase:
		v.endDraft()
		v.endStandby()
		v.carry(model.NoNode)
		if v.storage != nil {
			v.eraseCopy(e.Gen)
		}
	default:
		switch {
		case v.storage == nil:
			v.performDisk(e)
		case e.Kind == model.EffectOpen:
			v.openCopy(e)
		default:
			v.storage.perform(e)
		}
	}
}

// leave ends what this host has of a VM that was forgotten in a generation, and leaves its disks. Nobody describes the VM any more. So if the daemon was
// away then, or died before this was done, it looks for the VM's copy.
func (d *Daemon) leave(id model.VMID, gen model.Gen) {
	if v := d.vms[id]; v != nil && v.since <= gen {
		v.endDraft()
		v.endStandby()
		if v.storage != nil {
			v.dropBaseline()
			v.storage.release(gen)
		}
		v.carry(model.NoNode)
		delete(d.vms, id)
		return
	}
	if d.vms[id] == nil && d.cfg.Hypervisor != nil { // else another VM has its number by now
		if err := d.cfg.Hypervisor.Drop(id); err != nil {
			d.log.Error("the traffic of a VM that was forgotten is still carried", "vm", id, "error", err)
		}
	}
	folders, _ := os.ReadDir(d.cfg.Disks.Folder) // none: it keeps no copies
	for _, f := range folders {
		place := d.place(f.Name())
		head, err := place.Found()
		if err == nil && head != nil && head.VM == id && head.Pool == d.cfg.Pool {
			err = disk.Release(place, gen)
		}
		if err != nil {
			d.log.Error("a disk of a VM that was forgotten cannot be left", "vm", id, "folder", place.Folder, "error", err)
		}
	}
}

// performDisk answers for the disk of a VM that has none: there is nothing on it, and it is always equal to the other copy.
func (v *vm) performDisk(e *model.Effect) {
	switch e.Kind {
	case model.EffectOpen:
		size := v.d.cfg.Engine.Mirror.Extents
		nothing := model.NewBitmap(size).Bytes()
		v.tell(model.Event{Kind: model.EventOpened, ID: e.ID, Count: uint32(size), Data: nothing, Changed: nothing})
	case model.EffectIntent:
		v.tell(model.Event{Kind: model.EventIntent, ID: e.ID})
	case model.EffectDisk, model.EffectDiskCopy, model.EffectDiskRead, model.EffectExtentRead, model.EffectExtentWrite, model.EffectExtentSum,
		model.EffectShipRead:
		v.tell(model.Event{Kind: model.EventDisk, ID: e.ID})
	}
}

// letGo ends the daemon's work on the VM. Its instance goes on; what it says waits for the next life.
func (v *vm) letGo() {
	if v.instance != nil {
		v.instance.end()
	}
	if v.standby != nil {
		v.standby.end()
	}
	v.worker.wait()
	if v.instance != nil {
		v.instance.closeSource()
	}
	if v.storage != nil {
		v.storage.close()
	}
}
