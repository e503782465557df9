package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
)

const (
	// scanInterval is how often a host checks that its snapshots are still there.
	scanInterval = time.Minute
	// These bound what a host writes to the log.
	maxUnused     = 16
	maxReasonSize = 160
)

// errLater says that a step has to wait for something that does not wake the reconciler.
var errLater = errors.New("a snapshot has to wait")

// vmState is what the loop knew about a VM at one moment.
type vmState struct {
	Catalogue
	owner   claim.Owner
	host    string // the name of this one
	config  pool.Config
	heard   model.NodeSet
	changed <-chan struct{}
}

func (k *Keeper) read(id model.VMID) (*vmState, error) {
	vm := &vmState{}
	return vm, k.node.Do(func() {
		vm.Catalogue, vm.config, vm.changed = ReadCatalogue(k.node, id), k.node.Pool().VM(id), k.changed
		vm.owner = claim.Owner{Name: k.node.DefinedName(id), VM: id, Past: vm.Past}
		vm.host = k.node.SelfName()
		vm.heard, _ = k.node.Reach()
	})
}

// lacking returns a home that lacks a snapshot, and why. The reason is empty if none does, or if e is nil.
func (vm *vmState) lacking(e *Entry) (host model.NodeID, why string) {
	homes := Homes(&vm.config)
	if e == nil || e.Holders&homes == homes {
		return model.NoNode, ""
	}
	host = (homes &^ e.Holders).First()
	return host, e.WhyMissing(&vm.config, host, vm.heard)
}

func (k *Keeper) run() {
	for ctx := k.node.Context(); ctx.Err() == nil; {
		p := &pass{Keeper: k, stillAsking: map[string]time.Time{}}
		var again <-chan time.Time // it coincides with the daemon's other timers, as node.Tick does
		if err := p.reconcile(ctx); err != nil {
			k.node.Log().Debug("the snapshots are not settled yet", "reason", err)
			again = time.After(cluster.CheckInterval - k.node.Uptime()%cluster.CheckInterval)
		} else if len(p.files)+len(p.listed) > 0 {
			again = time.After(scanInterval - k.node.Uptime()%scanInterval)
		}
		select {
		case <-k.due:
		case <-k.store.HealthChanged():
		case <-again:
		case <-ctx.Done():
		}
	}
}

// pass is one comparison of this host's files with the catalogues.
type pass struct {
	*Keeper
	files       []snapstore.Manifest // those that no catalogue has accounted for yet
	unreadable  error                // why files is empty
	listed      []string             // the IDs in the catalogues of the VMs that concern this host
	stillAsking map[string]time.Time // the next askingSince
}

// reconcile returns an error if anything is left to do.
func (p *pass) reconcile(ctx context.Context) error {
	p.files, p.unreadable = p.store.List()
	var versions []version
	if err := p.node.Do(func() { versions = p.versions }); err != nil {
		return err
	}
	var held []string
	failures := []error{p.unreadable, p.store.Sweep()}
	for _, v := range versions {
		vm, err := p.read(v.catalogue.VM)
		if err != nil {
			return err
		}
		for _, d := range vm.Deleted {
			failures = append(failures, p.remove(ctx, vm, d))
		}
		for _, e := range slices.Backward(vm.Snapshots) { // an operator may be waiting for the newest
			lifetime := p.pendingLifetime(e)
			has := p.accountFor(e.ID)
			if has && e.Holders.Has(p.node.Self()) {
				held = append(held, e.ID)
				failures = append(failures, p.publishHealth(ctx, vm, e))
			}
			if has || (vm.config.Homes | e.Holders).Has(p.node.Self()) {
				p.listed = append(p.listed, e.ID)
				failures = append(failures, p.settle(ctx, vm, e, has), p.expire(ctx, vm, e, lifetime))
			}
		}
	}
	p.askingSince = p.stillAsking
	p.setHeld(held)
	p.cancelFetches(p.listed)
	return errors.Join(append(failures, p.enterUnlisted(ctx))...)
}

// accountFor takes a snapshot out of files, and reports whether it was there.
func (p *pass) accountFor(id string) bool {
	before := len(p.files)
	p.files = slices.DeleteFunc(p.files, func(m snapstore.Manifest) bool { return m.ID == id })
	return len(p.files) < before
}

// remove carries out a deletion. Every host does so once, because it may have files that are too damaged to be listed.
func (p *pass) remove(ctx context.Context, vm *vmState, d Deletion) error {
	has, pending := p.accountFor(d.ID), d.Pending.Has(p.node.Self())
	if done := p.removed[d.ID] && !has && !pending; done || p.pinned(d.ID) {
		return nil
	}
	err := p.store.Remove(d.ID)
	p.removed[d.ID] = err == nil
	p.cfg.Volumes.Space().Changed()
	if err != nil || !pending {
		return err
	}
	return p.update(ctx, vm.owner, func(c *Catalogue) bool {
		now := c.Deletion(d.ID)
		if now != nil {
			now.Pending = now.Pending.Without(p.node.Self())
		}
		return now != nil
	})
}

// reasonNotUpgraded is what earlier releases stored in Entry.Missing for a home that had no snapshots yet.
const reasonNotUpgraded = "it runs an earlier release"

// settle takes the next step for a snapshot that is listed.
func (p *pass) settle(ctx context.Context, vm *vmState, e Entry, has bool) error {
	switch self := p.node.Self(); {
	case has && !e.Holders.Has(self):
		return p.enter(ctx, vm.owner, e)
	case !has && e.Holders.Has(self), p.unreadable != nil:
		return p.withdraw(ctx, vm, e, self, cmp.Or(p.unreadable, errors.New("its files are gone or unreadable")))
	case !has && e.Missing[self] == reasonNotUpgraded:
		return p.withdraw(ctx, vm, e, self, nil)
	case !has && Homes(&vm.config).Has(self):
		return p.startFetch(ctx, vm, e)
	case has && !(vm.config.Homes | vm.config.Former).Has(self):
		return p.retire(ctx, vm, e)
	}
	return nil
}

// enter records that this host holds a snapshot.
func (k *Keeper) enter(ctx context.Context, vm claim.Owner, e Entry) error {
	var host string
	err := k.update(ctx, vm, func(c *Catalogue) bool {
		host = k.node.SelfName()
		c.Add(e)
		now := c.Find(e.ID)
		if now != nil {
			now.Holders = now.Holders.With(k.node.Self())
			delete(now.Missing, k.node.Self())
		}
		return now != nil
	})
	if err == nil {
		k.cfg.Events.Say(events.SnapshotStored, vm.Name, host, e.Name)
	}
	return err
}

// withdraw records that a host does not hold a snapshot. why is nil if it need not.
func (k *Keeper) withdraw(ctx context.Context, vm *vmState, e Entry, host model.NodeID, why error) error {
	var name, reason string
	if why != nil {
		reason = reasonOf(why)
	}
	if !e.Holders.Has(host) && e.Missing[host] == reason {
		return nil
	}
	err := k.update(ctx, vm.owner, func(c *Catalogue) bool {
		name = k.node.MemberName(host)
		now := c.Find(e.ID)
		if now == nil {
			return false
		}
		other := vm.config.Homes.Other(host)
		now.Holders = now.Holders.Without(host)
		now.Missing = map[model.NodeID]string{host: reason, other: now.Missing[other]}
		maps.DeleteFunc(now.Missing, func(_ model.NodeID, reason string) bool { return reason == "" })
		return true
	})
	if err == nil && why != nil && e.Missing[host] == "" {
		k.cfg.Events.Say(events.SnapshotMissing, vm.owner.Name, name, e.Name, reason)
	}
	return err
}

// reasonOf returns the first sentence of an error, short enough for the log.
func reasonOf(err error) string {
	sentence, _, _ := strings.Cut(events.Reason(err), ". ")
	return fmt.Sprintf("%.*s", maxReasonSize, strings.TrimSuffix(sentence, "."))
}

// enterUnlisted enters the snapshots that are new, or that the log has lost. It publishes those of no VM as unused.
func (p *pass) enterUnlisted(ctx context.Context) (failures error) {
	var unused, published []Unused
	for _, m := range p.files {
		var belongs bool
		if err := p.node.Do(func() { belongs = p.belongs(&m) }); err != nil {
			return err
		}
		if belongs && p.isFinal(&m) {
			failures = errors.Join(failures, p.enter(ctx, m.Owner, entryOf(&m)))
		} else if !belongs && len(unused) < maxUnused {
			unused = append(unused, Unused{VM: m.Owner.Name, Folder: p.store.Path(&m)})
		}
	}
	key := UnusedKey(p.node.Self())
	if err := p.node.Do(func() { p.node.Read(key, &published) }); err != nil || slices.Equal(unused, published) {
		return errors.Join(failures, err)
	}
	return errors.Join(failures, p.rewrite(ctx, func() (model.Command, error) { return p.node.Write(key, unused), nil }))
}

// isFinal reports whether Take has kept a snapshot. It may discard a pinned one, and may have done so since the files were listed.
func (k *Keeper) isFinal(m *snapstore.Manifest) bool {
	if k.pinned(m.ID) {
		return false
	}
	_, err := os.Stat(k.store.Path(m))
	return err == nil
}

// belongs reports whether a snapshot is of a VM of the pool. After an override, or in a pool that was set up again, another VM can have
// the same name and number. It is for the loop.
func (k *Keeper) belongs(m *snapstore.Manifest) bool {
	uuid := func(config string) string {
		spec, err := k.cfg.Toolstack.Parse(hypervisor.Definition{Name: m.Owner.Name, Config: config})
		if err != nil {
			return ""
		}
		return strings.ToLower(spec.UUID)
	}
	definition, _ := k.node.Definition(m.Owner.VM)
	return m.Pool == k.cfg.Pool && k.cfg.Volumes.InPool(m.Owner) && uuid(m.Config) == uuid(definition.Config)
}

func entryOf(m *snapstore.Manifest) Entry {
	e := Entry{ID: m.ID, Name: m.Name, Note: m.Note, Author: m.Author, Time: m.Time, Expires: m.Expires}
	e.Running, e.Frozen, e.Lost = m.Running, m.Frozen, archive.DescribeLost(m.Lost)
	for _, d := range m.Disks {
		e.Bytes += d.Size
	}
	return e
}
