package dom0

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/hypervisor/xlcfg"
)

// qemuOptions is a setting that the toolstack uses for HVM guests only. Of two equal settings it takes the last one.
const qemuOptions = xlcfg.QEMUOptions

// withQEMUOptions returns a configuration whose device model gets more options, before its own.
func withQEMUOptions(config string, options []string) (string, error) {
	c, err := xlcfg.Parse(config)
	if err != nil {
		return "", err
	}
	var quoted []string
	for _, option := range slices.Concat(options, c[qemuOptions]) {
		quoted = append(quoted, xlcfg.Quote(option))
	}
	return fmt.Sprintf("%s\n%s = [ %s ]\n", strings.TrimRight(config, "\n"), qemuOptions, strings.Join(quoted, ", ")), nil
}

// withMonitors adds devicemodel.Monitors to a guest that has the host's own QEMU, unless it has them.
func withMonitors(name, config string) (string, error) {
	c, err := xlcfg.Parse(config)
	options := devicemodel.Monitors(name)
	if err != nil || !c.HVM() || !c.HostQEMU() || slices.Contains(c[qemuOptions], options[len(options)-1]) {
		return config, err
	}
	return withQEMUOptions(config, options)
}
