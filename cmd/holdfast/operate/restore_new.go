package operate

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"unicode"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/xlcfg"
)

// create makes a new VM of a backup, on this host.
func (r *restoring) create(ctx context.Context) error {
	if err := r.requireLocal("restore of a VM that the pool does not have"); err != nil {
		return err
	}
	m := r.backup.Manifest
	if err := r.checkConfig(ctx); err != nil {
		return err
	}
	// Under another name it may run beside the original, so it must not have that one's UUID and MAC addresses.
	vm := &v1.Import{Vm: r.name, Level: cmp.Or(r.level, m.Level), Config: m.Config, Second: r.second, NewIdentity: r.name != m.VM}
	for _, d := range m.Disks {
		vm.Disks = append(vm.Disks, &v1.ImportDisk{Name: d.Name, Bytes: uint64(d.Size), SectorBytes: uint32(d.SectorSize)})
	}
	if !r.dryRun { // a mistyped name would boot a second instance of a server
		meaning := fmt.Sprintf("%s\n\nThe pool has no VM %s. It will be created from the backup of %s from %s, and started.\n"+
			"Continue only if you trust the backup.",
			strings.TrimSpace(m.Config), r.name, m.VM, m.Time.Local().Format("2006-01-02 15:04:05 MST"))
		if _, err := r.confirmName(ctx, strings.Map(harmlessOnTerminal, meaning)); err != nil {
			return err
		}
	}
	return r.createVM(ctx, vm, func(ctx context.Context, files []*os.File) error {
		return r.extract(ctx, func(disk int, b []byte, offset int64) error {
			_, err := files[disk].WriteAt(b, offset)
			return err
		})
	})
}

// checkConfig refuses a backup whose configuration reaches into dom0, unless the operator trusts it. A script passes --confirm unread.
func (r *restoring) checkConfig(ctx context.Context) error {
	text := r.backup.Manifest.Config
	c, err := xlcfg.Parse(text)
	if err != nil {
		return r.unreadable(ctx, err)
	}
	settings := c.HostAccess()
	if len(settings) == 0 || r.trustConfig {
		return nil
	}
	return &Exit{exitRefused, strings.Map(harmlessOnTerminal, fmt.Sprintf(
		"the backup's configuration has settings with which xl may run programs or open files of this host as root: %s\n\n%s\n\n"+
			"Nothing was changed. If you trust this configuration, add --trust-config.", strings.Join(settings, ", "), strings.TrimSpace(text)))}
}

// harmlessOnTerminal replaces a character with which a backup could hide a part of its configuration.
func harmlessOnTerminal(r rune) rune {
	if r == '\n' || r == '\t' || unicode.IsGraphic(r) {
		return r
	}
	return unicode.ReplacementChar
}
