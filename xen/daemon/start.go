package daemon

import (
	"context"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
)

// Codes of refusals that the daemon decides, and not the engine.
const (
	codeDiskChanged     = "DISK_CHANGED"
	codeStaleDisk       = "STALE_DISK"
	codeUnmanagedDomain = "UNMANAGED_DOMAIN"
)

// refusal is an error of a plan's prepare that is the order's answer as it stands.
type refusal struct{ answer *v1.DoResponse }

func (r refusal) Error() string { return r.answer.Text }

// start plans to switch a VM on, after its homes have checked their copies for changes from dom0.
func (o *operators) start(r *v1.DoRequest) (plan, *v1.DoResponse) {
	p, refused := o.aboutVM(model.OrderStart, r.GetStart(), "switch %s on", "%s is on, and is being started.", "start")
	if refused != nil {
		return p, refused
	}
	d, c := o.d, o.d.node.Pool().VM(p.order.VM)
	if !c.Off {
		return p, nil // the engine says so
	}
	if r.DryRun || r.NoWait { // see refreshForOrder
		if refused := d.refuseStart(&c); refused != nil {
			return p, refused
		}
	}
	homes := c.Homes & d.look().heard // one that is down checks its copy when it is back
	p.prepare = func(ctx context.Context) error {
		d.checkHomes(ctx, &c, homes)
		var refused *v1.DoResponse
		if err := d.inLoop(func() { refused = d.refuseStart(&c) }); err != nil || refused == nil {
			return err
		}
		return refusal{refused}
	}
	return p, nil
}

// refuseStart returns why a VM that is off must not be started now, or nil.
func (d *Daemon) refuseStart(c *pool.Config) *v1.DoResponse {
	name := d.vmName(c.VM)
	if hosts := d.alarms.hosts(unmanagedDomain, c.VM) & d.look().heard; !hosts.Empty() {
		return &v1.DoResponse{
			State: v1.DoResponse_REFUSED, Code: codeUnmanagedDomain, Next: "xl shutdown " + name,
			Text: fmt.Sprintf("A domain %s that Holdfast did not start runs on %s. Shut it down there first.", name, list(d.memberNames(hosts))),
		}
	}
	if kept := (keptCopy{}); d.read(keptCopyKey(c.VM), &kept) && kept.Gen == c.Gen {
		return &v1.DoResponse{
			State: v1.DoResponse_REFUSED, Code: codeDiskChanged, Next: api.Command("keep-copy", name, "--on", d.memberName(kept.Host)),
			Text: "A keep-copy order for " + name + " has not been completed. Repeat it.",
		}
	}
	if changed := d.changedOn(c); !changed.Empty() {
		return &v1.DoResponse{
			State: v1.DoResponse_REFUSED, Code: codeDiskChanged, Text: d.describeChange(c, changed),
			Next: api.Command("keep-copy", name, "--on") + " HOST",
		}
	}
	return nil
}

// checkStall is how long a start waits for a check that makes no progress. The host then keeps its copy closed until the check is over.
const checkStall = 30 * time.Second

// checkHomes has hosts check their copies of a VM, and waits for the results in homeStates. It is not for the loop.
func (d *Daemon) checkHomes(ctx context.Context, c *pool.Config, hosts model.NodeSet) {
	var checked int64
	for begin, progress, pause := true, time.Now(), homePoll; ; begin, pause = false, min(2*pause, time.Second) {
		states := d.askHomes(ctx, c, hosts, begin)
		d.noteHomes(c.VM, states)
		before, changed := checked, false
		hosts, checked = 0, 0
		for host, state := range states {
			if changed = changed || state.Changed; state.Checking {
				hosts, checked = hosts.With(host), checked+state.Checked
			}
		}
		if checked != before {
			progress = time.Now()
		}
		if hosts.Empty() || changed && !begin || time.Since(progress) > checkStall {
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// describeCheck says how far the homes of a VM have come with the checks that a start waits for. It returns nothing if there are none.
func (d *Daemon) describeCheck(c *pool.Config) string {
	size := int64(c.Disk.Extents) * int64(c.Disk.ExtentSectors) * disk.Sector
	for rest := c.Homes; c.Off && size > 0 && !rest.Empty(); rest = rest.Without(rest.First()) {
		if state, _ := d.homeStates.of(c, rest.First()); state.Checking && state.Checked > 0 {
			return fmt.Sprintf("%s checks its copy for changes from dom0: %d %%", d.memberName(rest.First()), 100*state.Checked/size)
		}
	}
	return ""
}

// describeChange tells people that copies were changed, and what they can do.
func (d *Daemon) describeChange(c *pool.Config, changed model.NodeSet) string {
	name := d.vmName(c.VM)
	keep := func(host model.NodeID) string { return api.Command("keep-copy", name, "--on", d.memberName(host)) }
	host, other := changed.First(), c.Homes.Other(changed.First())
	text := fmt.Sprintf("The disk of %s on %s was changed from dom0 while %[1]s was off, and is not used until you choose.", name, list(d.memberNames(changed)))
	switch {
	case changed.Has(other):
		return fmt.Sprintf("%s Keep one copy and overwrite the other: %q or %q.", text, keep(host), keep(other))
	case !c.InSync.Has(other):
		return fmt.Sprintf("%s No other copy is up to date. To keep the change: %q.", text, keep(host))
	}
	return fmt.Sprintf("%s To keep the change: %q. To discard it: %q.", text, keep(host), keep(other))
}

// memberNames returns the names of some members.
func (d *Daemon) memberNames(members model.NodeSet) (names []string) {
	for ; !members.Empty(); members = members.Without(members.First()) {
		names = append(names, d.memberName(members.First()))
	}
	return names
}
