package dom0

import (
	"errors"
	"fmt"
	"os"

	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor/xlcfg"
)

// prepareDisconnected makes the bridge for a guest's disconnected NICs, if it has any, and returns the configuration for xl.
//
// xl cannot leave a NIC unplugged. But a bridge that is down passes no frame, not even between its ports or to dom0, and Xen's script
// vif-bridge brings up only the port.
func prepareDisconnected(config string) (string, error) {
	needed := false
	edited := xlcfg.EditList(config, "vif", func(_ int, spec string) (string, bool) {
		if bridge, _ := xlcfg.Option(spec, "bridge"); bridge == xlcfg.Disconnected {
			needed, spec = true, xlcfg.SetOption(spec, "script", "vif-bridge")
		}
		return spec, true
	})
	if !needed {
		return config, nil
	}
	bridge := &netlink.Bridge{LinkAttrs: netlink.NewLinkAttrs()}
	bridge.Name = xlcfg.Disconnected
	err := netlink.LinkAdd(bridge)
	if errors.Is(err, os.ErrExist) {
		err = netlink.LinkSetDown(bridge)
	}
	if err != nil {
		return "", fmt.Errorf("create the bridge %s: %w", bridge.Name, err)
	}
	return edited, nil
}
