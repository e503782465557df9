package operate

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor/xlcfg"
)

// create makes a new VM of a backup, on this host.
func (r *restoring) create(ctx context.Context) error {
	if err := r.requireLocal("restore of a VM that the pool does not have"); err != nil {
		return err
	}
	if r.discardPresent {
		return fmt.Errorf("the pool has no VM %s, so --discard-present does not apply", r.name)
	}
	m := r.backup.Manifest
	config, err := r.config(ctx)
	if err != nil {
		return err
	}
	// Under another name it may run beside the original, so it must not have that one's UUID and MAC addresses.
	vm := &v1.Import{Vm: r.name, Level: cmp.Or(r.level, m.Level), Config: config, Second: r.second, NewIdentity: r.name != m.VM}
	// It still has that one's IP addresses.
	vm.Disconnected = r.disconnected || vm.NewIdentity && !r.connected && len(r.bridges) == 0
	if level, err := api.ParseLevel(vm.Level); err == nil { // else the daemon refuses it
		vm.Level = level
	}
	for _, d := range m.Disks {
		vm.Disks = append(vm.Disks, &v1.ImportDisk{Name: d.Name, Bytes: uint64(d.Size), SectorBytes: uint32(d.SectorSize)})
	}
	if !r.dryRun { // a mistyped name would boot a second instance of a server
		meaning := fmt.Sprintf("%s\n\nThe pool has no VM %s. It will be created from the backup of %.80q from %s, and started.\n"+
			"Continue only if you trust the backup.",
			strings.TrimSpace(config), r.name, m.VM, m.Time.Local().Format("2006-01-02 15:04:05 MST"))
		if _, err := r.confirmName(ctx, meaning); err != nil {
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

// config returns the backup's configuration, with the bridges that the operator has chosen. It refuses one that reaches into dom0,
// unless the operator trusts it: a script passes --confirm unread.
func (r *restoring) config(ctx context.Context) (string, error) {
	text := r.backup.Manifest.Config
	if len(text) > model.MaxDocument {
		return "", r.unreadable(ctx, fmt.Errorf("its configuration has %d bytes, and the limit is %d", len(text), model.MaxDocument))
	}
	if !r.trustConfig {
		var discs []string
		text, discs = xlcfg.EjectDiscs(text)
		for _, disc := range discs {
			fmt.Fprintf(r.Err, "The disc %q is not part of the backup, so the drive is left empty. To insert one, use holdfast disc.\n", disc)
		}
	}
	c, err := xlcfg.Parse(text)
	if err != nil {
		return "", r.unreadable(ctx, err)
	}
	if settings := c.HostAccess(); len(settings) > 0 && !r.trustConfig {
		return "", r.exitUnchanged(exitRefused, fmt.Sprintf(
			"the backup's configuration has settings with which xl may run programs or open files of this host as root: %s\n\n%s\n\n"+
				"Nothing was changed. If you trust this configuration, add --trust-config.", strings.Join(settings, ", "), strings.TrimSpace(text)))
	}
	if len(r.bridges) > 0 {
		text = xlcfg.EditList(text, "vif", func(i int, nic string) (string, bool) { return xlcfg.SetOption(nic, "bridge", r.bridges.of(i)), true })
	}
	return text, r.bridges.fits(len(c.NICs()))
}
