package vm

import (
	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// A VM whose level was raised to ft keeps its secondary, and the protection of ha (pool.Config.DiskOnly), while its memory is copied:
//
//	first copy ───────────► full checkpoint staged ──────────► acknowledged ──────► Attach with its epoch: ft
//	writes go to both       the secondary holds writes back,
//	disks, barriers         checkpoints release output
//	release output
//
// Until the Attach the secondary may boot the VM. On both sides of the change its disk has every write on which released output depends.

// upgrade does the next step towards ft.
func (v *VM) upgrade() {
	p, m := &v.pairing, v.disk.mirror
	_, known := v.partner.reported() // else it has yet to learn of the level, and would not keep the memory
	switch {
	case p.primary.Checkpoints():
		v.attachMemory()
	case v.cfg.Off || v.instance.leaving:
		p.primary.CancelUpgrade(v.now(), v.instance.gen, v.out())
	case p.primary.Upgrading() || !known || m.Local() != mirror.InSync || p.rests():
	default:
		p.upgrade(v.instance.gen)
	}
}

// rests reports whether it is too early for another first copy beside the barriers.
func (p *pairing) rests() bool {
	at := max(p.upgradeAt, p.suspendBackoff.restTo)
	p.lookAgain(at)
	return p.now() < at
}

// upgrade begins the first copy beside the barriers.
func (p *pairing) upgrade(gen model.Gen) {
	p.upgradeAt = p.now().Add(p.Timing.RepairEvery)
	p.primary.Upgrade(p.now(), gen, p.out())
	p.chooseLink()
}

// attachMemory tells the log of the secondary's first checkpoint, once that is acknowledged.
func (v *VM) attachMemory() {
	if base, ready := v.pairing.primary.Base(); ready {
		v.attach(v.partner.home, base)
	}
}

// upgradeChanges takes what the next configuration means for an upgrade. The secondary says at once that it knows of it, and the primary
// tells people when it is complete.
func (v *VM) upgradeChanges(next *pool.Config) {
	switch {
	case next.DiskOnly && !v.cfg.DiskOnly && next.Secondary == v.Self:
		v.partner.tellSoon()
	case v.cfg.DiskOnly && next.BaseEpoch != 0 && next.Primary == v.Self:
		v.notify(model.NoticeProtected, v.Self).Gen = next.Gen
	}
}
