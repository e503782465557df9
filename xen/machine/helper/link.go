//go:build linux

package helper

import (
	"fmt"
	"net/netip"
	"slices"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/member/cabling"
)

var links = []string{"a1", "a2"}

func linkFile(link string) string { return interfacesFolder + "/holdfast-" + link }

// assignedTo returns what a link's file says, or nothing.
func (m machine) assignedTo(link string) (nic string, address netip.Prefix) {
	end := cabling.ParseEnd(contents(m.path(linkFile(link))))
	return end.NIC, end.Address
}

// addLink leaves the daemon running, because the pool restarts its members in turn. The daemon pins the NIC's name.
func (m machine) addLink(link *v1.HelperRequest_Link) (string, error) {
	if !slices.Contains(links, link.GetName()) {
		return "", refuse("there is no replication link %q; choose a1 or a2", link.GetName())
	}
	address, err := netip.ParsePrefix(link.Address)
	isUnicast := address.Addr().IsGlobalUnicast() || address.Addr().IsLinkLocalUnicast()
	if err != nil || !address.Addr().Is4() || !isUnicast {
		return "", refuse("%q is not an IPv4 address with a prefix length", link.Address)
	}
	config, err := member.ReadConfig(m.path(member.ConfigFile))
	if err != nil {
		return "", refusal{err}
	}
	setting := &config.Network.A1
	if link.Name == "a2" {
		setting = &config.Network.A2
	}
	nic, err := m.nicForLink(link, address, *setting)
	if err != nil {
		return "", refusal{err}
	}
	*setting = address.Addr().String()
	if err := config.Check(); err != nil {
		return "", refusal{err}
	}
	if m.DryRun {
		return fmt.Sprintf("It would give %s the address %s for link %s.", nic.Name, address, link.Name), nil
	}
	if _, old := m.assignedTo(link.Name); old != address && slices.Contains(nic.networks(), old) {
		m.Do("ip", "address", "delete", old.String(), "dev", nic.Name)
	}
	m.Write(linkFile(link.Name), cabling.End{NIC: nic.Name, Address: address}.FileText())
	m.Do("ip", "address", "replace", address.String(), "dev", nic.Name)
	// A probe of the cabling that was killed has left ARP off.
	m.Do("ip", "link", "set", "dev", nic.Name, "arp", "on", "up")
	if err := m.Err(); err != nil {
		return "", err
	}
	m.allowJumboFrames(nic.Name, address)
	_, err = member.ChangeAddresses(m.path(member.ConfigFile), config)
	return fmt.Sprintf("%s has the address %s for link %s.", nic.Name, address, link.Name), err
}

// allowJumboFrames lets a NIC receive them. The route is limited first, so that the host sends none until its daemon has seen that they
// arrive. If either step fails, the link works with the standard MTU.
func (m machine) allowJumboFrames(nic string, address netip.Prefix) {
	err := m.Run.Do("ip", "route", "change", address.Masked().String(), "dev", nic, "proto", "kernel", "scope", "link",
		"src", address.Addr().String(), "mtu", "1500", "advmss", "8960")
	if err == nil {
		_ = m.Run.Do("ip", "link", "set", "dev", nic, "mtu", "9000")
	}
}

// nicForLink refuses a NIC that has another use, and a link that still has another NIC. configured is its address in holdfast.toml.
func (m machine) nicForLink(link *v1.HelperRequest_Link, address netip.Prefix, configured string) (device, error) {
	devices, err := m.devices()
	if err != nil {
		return device{}, err
	}
	nic, err := m.wiredNIC(devices, link.Nic)
	if err != nil {
		return device{}, err
	}
	if use := m.useOf(nic); use != "" && use != link.Name {
		return device{}, inUse(nic.Name, use)
	}
	assigned, _ := m.assignedTo(link.Name)
	for _, other := range devices {
		if other.Name == nic.Name {
			continue
		}
		hasAddress := slices.ContainsFunc(other.networks(), func(own netip.Prefix) bool { return own.Addr().String() == configured })
		if other.Name == assigned || hasAddress {
			return device{}, fmt.Errorf("link %s already has the NIC %s", link.Name, other.Name)
		}
		if slices.ContainsFunc(other.networks(), address.Overlaps) {
			return device{}, fmt.Errorf("%s overlaps the network of %s", address, other.Name)
		}
	}
	return nic, nil
}
