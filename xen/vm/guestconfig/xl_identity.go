package guestconfig

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"uuid"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

func (xl) Complete(s *Spec) hypervisor.Definition {
	d := s.Definition
	if s.UUID == "" {
		id := uuid.NewV4().String()
		if s.Running != nil {
			id = s.Running.UUID
		}
		d.Config = xlcfg.SetText(d.Config, "uuid", id)
	}
	d.Config = xlcfg.EditList(d.Config, "vif", func(i int, spec string) (string, bool) {
		nic := s.NICs[i]
		mac, vlans := s.nicIdentity(nic)
		if nic.MAC == "" {
			spec = xlcfg.SetOption(spec, "mac", mac)
		}
		if nic.VLAN == "" && vlans != "" {
			spec = xlcfg.SetOption(spec, "vlan", vlans)
		}
		return spec, true
	})
	return d
}

// nicIdentity returns the MAC address that a NIC has in the running guest, or a new one, and the VLANs of its bridge port unless they are the default.
func (s *Spec) nicIdentity(nic NIC) (mac, vlans string) {
	if s.Running == nil {
		return newMAC(), ""
	}
	i := slices.Index(s.nicsByID(), nic)
	if attached := s.hardware().NICs; i < len(attached) && !attached[i].DefaultVLAN {
		vlans = attached[i].VLAN
	}
	return s.Running.MACs[i], vlans
}

// newMAC returns a random address from the range for Xen's guests.
func newMAC() string {
	b := randomBytes(3)
	return fmt.Sprintf("00:16:3e:%02x:%02x:%02x", b[0]&0x7f, b[1], b[2])
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // it never fails
	return b
}

func (xl) Diff(storedText, givenText string) (changed []string, err error) {
	stored, err := xlcfg.Parse(storedText)
	if err != nil || storedText == "" || givenText == "" {
		return nil, nil
	}
	if len(givenText) > model.MaxDocument {
		return nil, errTooLarge
	}
	given, err := xlcfg.Parse(givenText)
	if err != nil {
		return nil, err
	}
	all := maps.Clone(stored)
	maps.Copy(all, given)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		same := slices.Equal(stored[key], given[key])
		switch key {
		case "uuid":
			same = given.Text(key) == "" || strings.EqualFold(stored.Text(key), given.Text(key))
		case "vif":
			same = slices.EqualFunc(stored[key], given[key], sameVIF)
		case "disk":
			same = slices.Equal(stored.Disks(), given.Disks())
		}
		if !same {
			changed = append(changed, key)
		}
	}
	return changed, nil
}

// sameVIF reports whether two NIC specifications have the same options. The stored one may have a MAC address and VLANs that the given one leaves open.
func sameVIF(stored, given string) bool {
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
