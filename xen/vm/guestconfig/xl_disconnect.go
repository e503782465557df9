package guestconfig

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/hypervisor/xlcfg"
)

// A disconnected NIC is on the bridge xlcfg.Disconnected, and a comment remembers the one that it was on. An option of the NIC would not
// do: xl complains about those that it does not know, and Confine refuses them.

func (xl) Disconnect(config string) string {
	text := xlText(config)
	for _, nic := range text.parsed().NICs() {
		text.rememberBridge(nic)
	}
	return xlcfg.EditList(string(text), "vif", func(_ int, spec string) (string, bool) {
		return xlcfg.SetOption(spec, "bridge", xlcfg.Disconnected), true
	})
}

// bridgeComment begins the line with the former bridge of a NIC.
func bridgeComment(nic xlcfg.NIC) string {
	return fmt.Sprintf("# Before it was disconnected, NIC %d was on the bridge ", nic.ID)
}

// rememberBridge notes the bridge of a NIC that is about to be disconnected.
func (t *xlText) rememberBridge(nic xlcfg.NIC) {
	if nic.Bridge == xlcfg.Disconnected {
		return
	}
	t.forgetBridge(nic)
	if nic.Bridge != "" && bridgeName.MatchString(nic.Bridge) {
		*t = xlText(strings.TrimRight(string(*t), "\n") + "\n" + bridgeComment(nic) + nic.Bridge + "\n")
	}
}

func (t *xlText) forgetBridge(nic xlcfg.NIC) {
	isComment := func(line string) bool { return strings.HasPrefix(line, bridgeComment(nic)) }
	lines := slices.Collect(strings.Lines(string(*t)))
	*t = xlText(strings.Join(slices.DeleteFunc(lines, isComment), ""))
}

// formerBridge returns NIC.FormerBridge.
func formerBridge(config string, nic xlcfg.NIC) string {
	if nic.Bridge != xlcfg.Disconnected {
		return ""
	}
	for line := range strings.Lines(config) {
		bridge, found := strings.CutPrefix(strings.TrimSpace(line), bridgeComment(nic))
		if found && bridgeName.MatchString(bridge) {
			return bridge
		}
	}
	return ""
}
