package daemon

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/xlcfg"
)

// refuseConfigChange refuses a protect order that brings another configuration for a VM of the pool: a VM keeps the one that it was taken in with.
//
// A file that nobody named may be a leftover, so it does not block a change of level. The answer then says that it was not taken.
func (o *operators) refuseConfigChange(p *plan, r *v1.Protect) *v1.DoResponse {
	definition, _ := o.d.definition(p.order.VM)
	text := describeConfigChange(definition.Config, r)
	if text == "" {
		return nil
	}
	if r.ConfigIsDefault && o.d.node.Pool().VM(p.order.VM).Level != p.order.Level {
		p.caveat += " " + text
		return nil
	}
	return refuse(model.CodeInvalid, text, api.Command("stop", p.vm))
}

// describeConfigChange says how the configuration of an order differs from the stored one, and how to apply it. It returns nothing if they mean the same.
func describeConfigChange(storedText string, r *v1.Protect) string {
	stored, err := xlcfg.Parse(storedText)
	if err != nil || storedText == "" || r.Config == "" {
		return ""
	}
	given, err := xlcfg.Parse(r.Config)
	if err != nil {
		return fmt.Sprintf("The pool keeps its configuration of %s. The file cannot be read: %v.", r.Vm, err)
	}
	changed := changedSettings(stored, given)
	if len(changed) == 0 {
		return ""
	}
	return fmt.Sprintf("The pool keeps its configuration of %s, although the file differs in %s. To apply the file: %s, then %s, then %s --boot --from FILE.",
		r.Vm, list(changed), api.Command("stop", r.Vm), api.Command("forget", r.Vm), api.Command("protect", r.Vm, r.Level))
}

// changedSettings returns the names of the settings in which a file differs from a stored configuration, apart from what guest.complete has added.
func changedSettings(stored, given xlcfg.Config) (changed []string) {
	all := maps.Clone(stored)
	maps.Copy(all, given)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		same := slices.Equal(stored[key], given[key])
		switch key {
		case "uuid":
			same = given.Text(key) == "" || strings.EqualFold(stored.Text(key), given.Text(key))
		case "vif":
			same = slices.EqualFunc(stored[key], given[key], sameNIC)
		case "disk":
			same = slices.Equal(stored.Disks(), given.Disks())
		}
		if !same {
			changed = append(changed, key)
		}
	}
	return changed
}

// sameNIC reports whether two specifications have the same options. The stored one may have a MAC address and VLANs that the given one leaves open.
func sameNIC(stored, given string) bool {
	nics := xlcfg.Config{"vif": {stored, given}}.NICs()
	agree := func(stored, given string) bool { return given == "" || given == stored }
	return agree(nics[0].MAC, nics[1].MAC) && agree(nics[0].VLAN, nics[1].VLAN) && maps.Equal(otherOptions(stored), otherOptions(given))
}

// otherOptions returns the options of a NIC except mac and vlan.
func otherOptions(spec string) map[string]string {
	options := map[string]string{}
	for part := range strings.SplitSeq(spec, ",") {
		if key, value, _ := strings.Cut(strings.TrimSpace(part), "="); key != "" && key != "mac" && key != "vlan" {
			options[key] = value
		}
	}
	return options
}
