package overrides

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
)

// Describe says what a change is, and what to do about it. The same text serves as event and as to-do.
func (t *Tracker) Describe(c Change) string {
	cause := c.subject()
	switch {
	case c.Kind == Dropped && t.node.FindVM(c.Name) != 0:
		return fmt.Sprintf("%s dropped an earlier VM named %s, whose writes the present one may lack.%s Check the data, then run: holdfast clear",
			cause, c.Name, t.locateData(c))
	case c.Kind == Dropped:
		return fmt.Sprintf("%s dropped %s from the pool, so Holdfast no longer runs it. Its disks are kept.%s To add it again: %s. To leave it out: holdfast clear",
			cause, c.Name, t.locateData(c), api.Command("protect", c.Name, "LEVEL", "--from", "FILE", "--boot"))
	case c.Kind == Revived:
		return fmt.Sprintf("%s brought back %s, which had been removed from the pool. To remove it again: %s, then %s. To keep it: holdfast clear",
			cause, c.Name, api.Command("stop", c.Name), api.Command("forget", c.Name))
	case c.VM == 0:
		return fmt.Sprintf("%s may have undone %s. Repeat what you still want, then run: holdfast clear", cause, events.List(c.Undone))
	}
	return fmt.Sprintf("%s may have rolled back %s, and undone %s.%s Check the VM and repeat what you still want, then run: holdfast clear",
		cause, c.Name, events.Named(t.node, events.List(c.Undone)), t.locateLostWrites(c))
}

// locateData says where the newest data of a dropped VM is, in sentences that each follow a space.
func (t *Tracker) locateData(c Change) string {
	if c.Newest == model.NoNode {
		return ""
	}
	text := fmt.Sprintf(" Its newest data is on %s, in %s.", t.node.MemberName(c.Newest), c.places(c.Newest))
	if silent := c.Hosts &^ c.Reporters; !silent.Empty() {
		text += fmt.Sprintf(" That has not been confirmed by %s, which may have newer data.", events.List(t.node.MemberNames(silent)))
	}
	return text
}

// locateLostWrites says where the writes were that a VM has lost in a restore, in sentences that each follow a space.
func (t *Tracker) locateLostWrites(c Change) string {
	if c.Newest == model.NoNode {
		return ""
	}
	text := fmt.Sprintf(" Those writes were made on %s, in %s.", t.node.MemberName(c.Newest), c.places(c.Newest))
	for host := range c.Hosts.Without(c.Newest).All() {
		text += fmt.Sprintf(" They may also be on %s, in %s.", t.node.MemberName(host), c.places(host))
	}
	return text + " If a resync has replaced them, look in .differing in disks.folder on the VM's hosts."
}

// places names the devices or the folder with a host's copy.
func (c *Change) places(host model.NodeID) string {
	var places []string
	for _, device := range c.Devices {
		if device.Host == host && !device.Former {
			places = append(places, device.Path)
		}
	}
	if places == nil {
		places = []string{"the folder " + c.Name + " of its disks.folder"}
	}
	return events.List(places)
}

func (c *Change) hasNewest(d Device) bool { return d.Host == c.Newest && !d.Former }

// Outdated returns why a command that adds a VM may boot outdated data of a dropped one, or "".
func (t *Tracker) Outdated(command *model.Command) string {
	create := pool.Change{Kind: pool.KindCreate, VM: command.VM, Homes: model.Nodes(command.Node), Number: command.Number, Data: command.Data}
	uses := t.node.Pool().Acquired(&create)
	for _, c := range t.all() {
		if c.mayBeOutdated(uses) {
			return fmt.Sprintf("%s dropped %s from the pool, and these disks may lack some of its writes.%s", c.subject(), c.Name, t.locateData(c))
		}
	}
	return ""
}

// mayBeOutdated reports whether a new VM takes the place of a dropped one, on disks that are not known to have its newest data.
func (c *Change) mayBeOutdated(uses []pool.Use) bool {
	if c.Kind != Dropped || c.Newest == model.NoNode {
		return false
	}
	devices := slices.DeleteFunc(slices.Clone(c.Devices), func(d Device) bool { return d.Reused || !d.isAmong(uses) })
	if len(devices) == 0 {
		return !c.Closed && hasName(uses, c.Name)
	}
	unconfirmed := !(c.Hosts &^ c.Reporters).Empty()
	return unconfirmed || slices.ContainsFunc(devices, func(d Device) bool { return d.Taken || !c.hasNewest(d) })
}

// subject returns the cause for the beginning of a sentence.
func (c *Change) subject() string {
	cause := c.Cause()
	return strings.ToUpper(cause[:1]) + cause[1:]
}
