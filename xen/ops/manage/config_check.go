package manage

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// admitChange refuses a configuration that the VM's hosts could not run at its level, as protect would.
func (m *configCommands) admitChange(p *plan, change *reconfiguration) error {
	c := m.node.Pool().VM(change.vm.VM)
	if change.changesDisks() && (c.Recovery != model.NoNode || !c.Former.Empty()) {
		text := fmt.Sprintf("The disks of %s cannot change while it has a recovery copy. Remove that first, and add it again after the next start.", p.vm)
		return refuse(model.CodeRecoveryCopy, text, api.Command("recovery", "remove", p.vm))
	}
	primary, second := m.hostForChange(change, c.Primary), m.hostForChange(change, c.Homes.Other(c.Primary))
	after := change.after
	check := after.Check
	if change.before.Viridian.Tolerates(after.Viridian) {
		check = after.CheckAgain
	}
	err := cmp.Or(check(c.Level), checkDocumentSizes(change), checkPrimary(change, primary), checkHosts(after, c.Level, primary, second))
	if err == nil && len(change.next.Added) > 0 {
		added := &hypervisor.Disks{Disk: change.next.Added[0], More: change.next.Added[1:]}
		more := &guestconfig.Spec{Definition: hypervisor.Definition{Name: p.vm, Disks: added}}
		err = cmp.Or(checkDiskSpace(more, primary), checkDiskSpace(more, second))
	}
	if err == nil && c.Recovery != model.NoNode {
		err = checkRecoveryHost(after, m.admission.surveyed(change.hosts, c.Recovery))
	}
	if err != nil {
		return inadmissible(err)
	}
	var others []host
	if c.Level != model.LevelNone {
		others = []host{second}
	}
	if err := admitHardware(p, change.before, after, primary, others...); err != nil {
		return err
	}
	return cmp.Or(m.admission.admitMemory(c.VM, after), m.admission.requireSurvey(p, change.hosts, c.Hosts()))
}

// hostForChange returns a home as the survey found it, but with the memory free that the VM's present domain there gives back.
func (m *configCommands) hostForChange(change *reconfiguration, id model.NodeID) host {
	h, c := m.admission.surveyed(change.hosts, id), &change.vm
	h.GuestFeatures = change.after.FeaturesOn(h.Release) // the change takes effect with a boot
	if change.homes[id].Guest || c.Level == model.LevelFT && c.Secondary == id {
		h.Free += change.before.MemoryNeeded()
	}
	return h
}

// checkPrimary returns why the host that runs a guest could not boot it with its next configuration, or nil.
func checkPrimary(change *reconfiguration, h host) error {
	vm, needed := change.definition.Name, change.after.MemoryNeeded()
	switch {
	case h.Lacks != "":
		return fmt.Errorf("%s could not boot %s: %s. Fix that on %[1]s", h.name, vm, h.Lacks)
	case h.answered && !h.Balloons && needed > change.before.MemoryNeeded() && needed > h.Free:
		return fmt.Errorf("%s has %d MiB of memory for %s, which would need %d MiB", h.name, h.Free>>20, vm, needed>>20)
	}
	return nil
}

func checkDocumentSizes(change *reconfiguration) error {
	for _, document := range []any{change.next, change.after.Definition} {
		if text, err := json.Marshal(document); err != nil || len(text) > model.MaxDocument {
			return cmp.Or(err, fmt.Errorf("%s would have a configuration of more than %d KiB", change.definition.Name, model.MaxDocument>>10))
		}
	}
	return nil
}

// describeRemoved says where the data of the disks that a change removes is kept, or returns "". tense is "is" or "will be".
// With ended, it also says which of the copies lack something.
func (m *configCommands) describeRemoved(change *reconfiguration, tense string, ended bool) string {
	c := &change.vm
	var sentences []string
	for _, d := range change.removed {
		var places []string
		for _, id := range []model.NodeID{c.Primary, c.Homes.Other(c.Primary)} {
			folder := cmp.Or(change.homes[id].Removed, change.definition.Name+".removed")
			place := fmt.Sprintf("on %s in %s", m.node.MemberName(id), cmp.Or(d.Devices[id], filepath.Join(folder, d.Name+change.next.Suffix)))
			switch {
			case ended && !c.InSync.Has(id):
				place += " (OUT OF DATE)"
			case ended && c.Level == model.LevelFT && id != c.Primary:
				place += " (which may lack the last writes of the shutdown)"
			}
			places = append(places, place)
		}
		sentences = append(sentences, fmt.Sprintf("The data of disk %s %s kept %s.", d.Name, tense, strings.Join(places, ", and ")))
	}
	return strings.Join(sentences, " ")
}
