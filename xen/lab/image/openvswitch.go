package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"holdfast/xen/base/cpio"
)

// openVSwitch is not part of dom0, because few tests need it and every host has its files in memory.
var openVSwitch = recipe{
	Packages: []string{"openvswitch-switch"},
	Skip:     slices.Concat(needless, []string{"python3*", "libpython*", "kmod", "procps", "uuid-runtime", "netbase"}),
	Files: []string{
		"usr/bin/ovs-vsctl", "usr/bin/ovs-ofctl", "usr/bin/ovs-appctl", "usr/bin/ovsdb-tool", "usr/sbin/ovsdb-server",
		"usr/lib/openvswitch-switch/ovs-vswitchd", "usr/share/openvswitch/vswitch.ovsschema",
	},
	Links:   [][2]string{{"usr/sbin/ovs-vswitchd", "../lib/openvswitch-switch/ovs-vswitchd"}},
	Modules: []string{"openvswitch"},
}

// BuildOpenVSwitch returns a folder with the files that give a host Open vSwitch, and makes it if the cache does not have it. The file
// etc/lab/modules-openvswitch lists the kernel modules to load, in order. Options.Program is not used.
func BuildOpenVSwitch(ctx context.Context, o Options) (dir string, err error) {
	held, err := o.take(ctx)
	if err != nil {
		return "", err
	}
	defer held.Release()
	b := newBuilder(o)
	host, err := b.packages(ctx, "lock.json", dom0)
	if err != nil {
		return "", err
	}
	packages, err := b.packages(ctx, "lock-openvswitch.json", openVSwitch)
	if err != nil {
		return "", err
	}
	packages = append(packages, slices.DeleteFunc(host, func(p Package) bool { return !kernelPackage.MatchString(p.Name) })...)
	dir = filepath.Join(o.Cache, "kernels", "openvswitch", digest(format, packages, openVSwitch))
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		Touch(dir)
		return dir, err
	}
	err = b.whole(ctx, dir, "Open vSwitch", packages, func(all files, _, made string) error { return writeOpenVSwitch(ctx, all, made) })
	if err != nil {
		return "", err
	}
	return dir, Prune(filepath.Dir(dir), 1)
}

func writeOpenVSwitch(ctx context.Context, all files, dir string) error {
	kernel, err := findModules(all)
	if err != nil {
		return err
	}
	needed, err := kernel.order(openVSwitch.Modules)
	if err != nil {
		return err
	}
	r := openVSwitch
	r.Files, r.Texts = slices.Clone(r.Files), [][2]string{{"etc/lab/modules-openvswitch", kernel.list(needed)}}
	for _, name := range needed { // modules.install would replace the host's indexes
		r.Files = append(r.Files, kernel.places[name])
	}
	tree := &cpio.Tree{}
	if err := errors.Join(fill(ctx, tree, r, all), os.Mkdir(dir, 0o755)); err != nil {
		return err
	}
	return tree.Unpack(dir)
}
