package daemon

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
)

// staleDisks are the devices of a guest that were out of date when it was forgotten. The pool keeps a list of them in a document, so that protect does not
// boot old data unasked.
type staleDisks struct {
	VM      string       `json:"vm"`
	Host    model.NodeID `json:"host"`
	Devices []string     `json:"devices"`
	// Newest says, for people, where the newest data was left.
	Newest string `json:"newest"`
}

var staleDisksKey = model.DocumentKey{Number: documentStaleDisks}

// staleDisksRoom is how many bytes the names in the list may take; the oldest entries give way. JSON around them stays within model.MaxDocument.
const staleDisksRoom = model.MaxDocument / 4

func (d *Daemon) staleDisks() (all []staleDisks) {
	d.read(staleDisksKey, &all)
	return all
}

// forget plans to end the protection of a VM, and to hand its disks back.
func (o *operators) forget(giver api.Giver, r *v1.DoRequest) (plan, *v1.DoResponse) {
	p, refused := o.aboutVM(model.OrderForget, r.GetForget(), "protect %s no longer", "%s is not Holdfast's any more. Its disks stay where they are.", "forget")
	if refused == nil {
		refused = dangerous(giver, r, p.vm, p.command)
	}
	if refused == nil {
		refused = o.refuseSplit(p.order.VM)
	}
	if refused != nil {
		return p, refused
	}
	d, c := o.d, o.d.node.Pool().VM(p.order.VM)
	own, current := d.ownDisks(&c)
	var stale *staleDisks
	switch {
	case !c.Off || own == nil:
	case !current:
		stale = own
		text := fmt.Sprintf("The disk of %s on %s (%s) is OUT OF DATE. The newest data is %s.", p.vm, d.memberName(own.Host), list(own.Devices), own.Newest)
		if c.Homes.Has(own.Host) && !r.Force { // otherwise nothing could bring it up to date
			return p, &v1.DoResponse{
				State: v1.DoResponse_REFUSED, Code: codeStaleDisk, Next: api.Command("start", p.vm),
				Text: fmt.Sprintf("The disk of %s on %s (%s) is out of date: the newest data is on %s. Start %[1]s, wait until it is redundant, and stop it again. "+
					"To hand back the old disk anyway, add --force.", p.vm, d.memberName(own.Host), list(own.Devices), d.memberName(c.Homes.Other(own.Host))),
			}
		}
		p.done, p.means = p.done+" "+text, text
	case c.Level == model.LevelFT && c.Primary != own.Host:
		p.done += fmt.Sprintf(" The disk on %s has all that clients were told, but may lack the last writes of the shutdown. These are %s.",
			d.memberName(own.Host), d.whereAfterForget(&c, c.Primary))
	}
	ended := d.ended(c.VM)
	listed := slices.ContainsFunc(d.staleDisks(), func(s staleDisks) bool { return s.overlaps(own) })
	p.prepare = func(ctx context.Context) error {
		if err := ended(ctx); err != nil || !c.Off || stale == nil && !listed {
			return err
		}
		return d.rewrite(ctx, func() (model.Order, error) {
			return d.write(staleDisksKey, relist(d.staleDisks(), own, stale != nil)), nil
		})
	}
	return p, nil
}

// ownDisks returns the devices that a guest brought, nil if there are none, and whether they have its newest data.
func (d *Daemon) ownDisks(c *pool.Config) (own *staleDisks, current bool) {
	definition, _ := d.definition(c.VM)
	if definition.Disks == nil {
		return nil, true
	}
	own = &staleDisks{VM: definition.Name}
	for _, one := range definition.Disks.All() {
		for host, path := range one.Devices { // of the one host that took the guest in
			own.Host, own.Devices = host, append(own.Devices, path)
		}
	}
	if own.Devices == nil {
		return nil, true
	}
	changed := d.changedOn(c)
	newest := cmp.Or(changed, c.InSync) // what was written from dom0 came after all that the guest wrote
	if changed.Has(own.Host) && !c.InSync.Has(own.Host) {
		newest = c.InSync // an edit does not bring it up to date
	}
	if newest.Has(own.Host) {
		return own, true
	}
	host := newest.First()
	if newest.Has(c.Primary) {
		host = c.Primary
	}
	own.Newest = d.whereAfterForget(c, host)
	return own, false
}

// whereAfterForget says where the disks that a host made for a VM will be.
func (d *Daemon) whereAfterForget(c *pool.Config, host model.NodeID) string {
	state, _ := d.homeStates.of(c, host)
	return fmt.Sprintf("on %s, in %s", d.memberName(host), cmp.Or(state.Released, "the folder "+d.vmName(c.VM)+".released beside its other copies"))
}

// overlaps reports whether two entries name the same device.
func (s *staleDisks) overlaps(other *staleDisks) bool {
	return other != nil && s.Host == other.Host && slices.ContainsFunc(s.Devices, func(path string) bool { return slices.Contains(other.Devices, path) })
}

// relist returns the list without earlier entries about a guest's devices, and with a new one if they are stale.
func relist(all []staleDisks, own *staleDisks, stale bool) []staleDisks {
	all = slices.DeleteFunc(all, func(s staleDisks) bool { return s.overlaps(own) })
	if stale {
		all = append(all, *own)
	}
	size := 0
	for i, s := range slices.Backward(all) {
		if size += len(fmt.Sprint(s)); size > staleDisksRoom && i < len(all)-1 {
			return all[i+1:]
		}
	}
	return all
}

// findStale returns the entry of the list that has one of a guest's disks on this host, by whatever name, or nil. It is not for the loop.
func (d *Daemon) findStale(all []staleDisks, disks *hypervisor.Disks) *staleDisks {
	if disks == nil {
		return nil
	}
	self := d.cfg.Engine.ID
	for _, s := range all {
		for _, one := range disks.All() {
			if s.Host == self && slices.ContainsFunc(s.Devices, func(path string) bool { return device.Same(path, one.Devices[self]) }) {
				return &s
			}
		}
	}
	return nil
}

// refuseStale refuses to take in a guest whose disk was handed back out of date. It returns nil for any other protect order.
func refuseStale(p *plan, c *candidate) *v1.DoResponse {
	if p.order.Kind != model.OrderCreate || c.stale == nil {
		return nil
	}
	s := c.stale
	return &v1.DoResponse{
		State: v1.DoResponse_REFUSED, Code: codeStaleDisk,
		Text: fmt.Sprintf("%s was out of date when %s was forgotten. The newest data was left %s. "+
			"If you have copied it back, or want the disk as it is, repeat the order with --force.", list(s.Devices), s.VM, s.Newest),
	}
}
