package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"holdfast/xen/base/cpio"
)

// kernelSuites are the releases of Debian whose kernels a guest can boot, by number. Debian 14 is not released, so 14 stands for
// the newest kernel that was backported to 13.
var kernelSuites = map[int]string{11: "bullseye", 12: "bookworm", 13: "trixie", 14: "trixie" + backports}

// kernelRecipe is a release's default kernel, with the drivers for PV devices, for emulated ones, and for ext4.
var kernelRecipe = recipe{
	Packages: []string{"linux-image-amd64"},
	Links:    guest.Links,
	Dirs:     guest.Dirs,
	Loaded:   []string{"xen-netfront", "xen-blkfront", "e1000", "8139cp", "ata_piix", "ahci", "sd_mod"},
	Later:    append([]string{"msr", "xen_wdt"}, guest.Later...),
}

// kernelRecipeOf adapts kernelRecipe to a suite.
func kernelRecipeOf(suite string) recipe {
	r := kernelRecipe
	if strings.HasSuffix(suite, backports) {
		r.Later = []string{"msr", "xen_wdt", "ext4"} // its checksums are built in
	}
	return r
}

// kernelPackage matches the packages that hold a kernel or its modules. Their other dependencies only serve to install them.
var kernelPackage = regexp.MustCompile(`^linux-(image|binary|modules)-\d`)

// staticShell is the only other package that a kernel's recipe can ask for. It depends on nothing.
const staticShell = "busybox-static"

const modulesFile = "modules.cpio"

// GuestKernel is an unmodified kernel of Debian, for a guest that boots it directly.
type GuestKernel struct {
	// Version of its package.
	Version string
	dir     string
}

// BuildGuestKernel returns the kernel of Debian 11, 12, 13 or 14, and makes it if the cache does not have it. Options.Program is not used.
func BuildGuestKernel(ctx context.Context, o Options, debian int) (*GuestKernel, error) {
	suite, known := kernelSuites[debian]
	if !known {
		return nil, fmt.Errorf("%w: the kernel of Debian %d; the lab has those of 11 to 14", ErrPackage, debian)
	}
	return buildKernel(ctx, o, suite, suite, kernelRecipeOf(suite))
}

// buildKernel returns a suite's kernel with the modules and files of a recipe. The cache keeps one kernel for each name.
func buildKernel(ctx context.Context, o Options, name, suite string, r recipe) (*GuestKernel, error) {
	held, err := o.take(ctx)
	if err != nil {
		return nil, err
	}
	defer held.Release()
	b := newBuilder(o)
	b.apt.suite, b.apt.dir = suite, filepath.Join(b.apt.dir, suite)
	packages, err := b.packages(ctx, "lock-kernel-"+name+".json", r)
	if err != nil {
		return nil, err
	}
	isKernel := func(p Package) bool { return kernelPackage.MatchString(p.Name) }
	packages = slices.DeleteFunc(packages, func(p Package) bool { return !isKernel(p) && p.Name != staticShell })
	first := slices.IndexFunc(packages, isKernel)
	if first < 0 {
		return nil, fmt.Errorf("%w: no kernel in %s", ErrPackage, suite)
	}
	k := &GuestKernel{Version: packages[first].Version, dir: filepath.Join(o.Cache, "kernels", name, digest(format, packages, r, packedFile))}
	if _, err := os.Stat(k.dir); !errors.Is(err, os.ErrNotExist) {
		Touch(k.dir)
		return k, err
	}
	err = b.whole(ctx, k.dir, "the kernel of "+suite, packages, func(all files, _, made string) error { return writeKernel(ctx, r, all, made) })
	if err != nil {
		return nil, err
	}
	return k, Prune(filepath.Dir(k.dir), 1)
}

// writeKernel makes a folder with the kernel, packed and unpacked, and an initial RAM file system that lacks only its first process.
func writeKernel(ctx context.Context, r recipe, all files, dir string) error {
	packed, err := all.match("boot/vmlinuz-*")
	if err != nil {
		packed, err = all.match("usr/lib/modules/*/vmlinuz") // newer packages copy it to /boot when they are installed
	}
	if err != nil {
		return fmt.Errorf("%w: the kernel: %w", ErrPackage, err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if err := unpackKernel(ctx, all[packed[0]].source, filepath.Join(dir, kernelFile)); err != nil {
		return err
	}
	if err := copyFile(all[packed[0]].source, filepath.Join(dir, packedFile)); err != nil {
		return err
	}
	modules, err := findModules(all)
	if err != nil {
		return err
	}
	tree := &cpio.Tree{}
	if err := errors.Join(fill(ctx, tree, r, all), modules.install(tree, r)); err != nil {
		return err
	}
	return appendArchive(filepath.Join(dir, modulesFile), tree)
}

// Install writes the files that a guest boots: the kernel, and an initial RAM file system whose first process is program.
// An HVM guest needs the kernel packed.
func (k *GuestKernel) Install(kernel, ramdisk, program string, packed bool) error {
	name := kernelFile
	if packed {
		name = packedFile
	}
	content, err := cpio.FromPath(program)
	if err != nil {
		return err
	}
	tree := &cpio.Tree{}
	err = errors.Join(tree.File("init", 0o755, content),
		copyFile(filepath.Join(k.dir, name), kernel), copyFile(filepath.Join(k.dir, modulesFile), ramdisk))
	if err != nil {
		return err
	}
	return appendArchive(ramdisk, tree)
}

// appendArchive adds an archive to a file. Linux unpacks all archives of an initial RAM file system in turn.
func appendArchive(name string, tree *cpio.Tree) error {
	out, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(tree.Write(out), out.Close())
}
