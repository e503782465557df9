//go:build linux

package helper

import (
	"fmt"
	"net/netip"
	"slices"
)

const (
	chronyFile = "/etc/chrony/conf.d/holdfast.conf"
	// chronySettings accept a server that runs freely, as domain controllers do. Without any, the members follow one of them.
	chronySettings = "# Holdfast rewrites this file when the pool's members change.\nmaxdistance 16\nlocal stratum 10 orphan\n"
)

// setPeers makes the other members this machine's fallback for the time.
func (m machine) setPeers(addresses []string) (string, error) {
	if !m.isFromImage() {
		return "Its time servers are left alone, because it was not installed from the image.", nil
	}
	text := chronySettings
	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		ip, err := netip.ParseAddr(address)
		if err != nil || ip.Zone() != "" || ip.IsUnspecified() {
			return "", refuse("%q is not the IP address of a member", address)
		}
		text += fmt.Sprintf("allow %s\nserver %[1]s iburst\n", ip)
	}
	if m.Read(chronyFile) != text {
		m.Write(chronyFile, text)
		m.Do("systemctl", "--no-block", "try-restart", "chrony.service")
	}
	return m.tense("It shares the time with the other members.", "It would share the time with the other members."), m.Err()
}
