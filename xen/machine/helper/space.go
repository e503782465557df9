//go:build linux

package helper

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// spareBytes remain on each file system, for dpkg's database and the logs.
	spareBytes = 32 << 20
	// initrdExpansion is how much larger an initrd is while mkinitramfs assembles it in /var/tmp.
	initrdExpansion = 4
)

var errFull = errors.New("the system disk is too full")

// makeRoom removes old kernels only if space is short, because until an update the previous one is the fallback.
func (a apt) makeRoom(p plan, known map[string]knownPackage) error {
	if err := a.checkSpace(p, known); !errors.Is(err, errFull) {
		return err
	}
	purgeErr := a.purgeOldKernels()
	err := a.checkSpace(p, known)
	if err != nil && purgeErr != nil {
		return fmt.Errorf("%w. An old kernel stays: %s", err, lastMessages(purgeErr))
	}
	return err
}

// checkSpace refuses an upgrade that might fill a file system, and leave the machine without a complete initrd.
func (a apt) checkSpace(p plan, known map[string]knownPackage) error {
	download, unpack, err := a.sizes(p, known)
	if err != nil {
		return err
	}
	// Many packages cause a new initrd, which is written beside the old one.
	initrd := a.largest("/boot/initrd.img-*")
	boot := initrd
	for _, update := range p.updates {
		if kernelPackage.MatchString(update.Name) {
			boot += initrd + a.largest("/boot/vmlinuz-*")
		}
	}
	needed := map[uint64]uint64{} // by device, because the folders may share a file system
	for _, use := range []struct {
		folder string
		bytes  uint64
	}{{"/", unpack}, {"/boot", boot}, {"/var", download + initrdExpansion*initrd}} {
		var file unix.Stat_t
		var system unix.Statfs_t
		if unix.Stat(a.path(use.folder), &file) != nil || unix.Statfs(a.path(use.folder), &system) != nil {
			continue // a container has no /boot
		}
		needed[file.Dev] += use.bytes
		free, least := system.Bavail*uint64(system.Bsize), needed[file.Dev]+spareBytes
		if free < least {
			return fmt.Errorf("%w: %s has %d MiB of free space, and the update needs at least %d MiB",
				errFull, use.folder, free>>20, least>>20)
		}
	}
	return nil
}

// sizes returns the bytes that are still to be downloaded, and those that unpacking takes at its peak.
func (a apt) sizes(p plan, known map[string]knownPackage) (download, unpack uint64, err error) {
	if len(p.updates) == 0 {
		return 0, 0, nil
	}
	args := append(slices.Clone(a.options), "show")
	for _, update := range p.updates {
		args = append(args, update.Name+"="+update.Available)
	}
	output, err := a.Run("", "apt-cache", args...)
	if err != nil {
		return 0, 0, fmt.Errorf("apt does not know the packages' sizes: %s", lastMessages(err))
	}
	var largestReplaced uint64 // dpkg keeps a package's old files until it has unpacked the new ones
	seen := map[string]bool{}  // several sources may have a package
	for _, fields := range paragraphs(output) {
		archive := fmt.Sprintf("%s_%s_%s.deb", fields["Package"], strings.ReplaceAll(fields["Version"], ":", "%3a"), fields["Architecture"])
		if seen[archive] {
			continue
		}
		seen[archive] = true
		if !a.exists("/var/cache/apt/archives", archive) {
			download += number(fields["Size"])
		}
		size := number(fields["Installed-Size"]) << 10
		replaced := min(size, known[fields["Package"]].bytes)
		unpack += size - replaced
		largestReplaced = max(largestReplaced, replaced)
	}
	return download, unpack + largestReplaced, nil
}

func (m machine) largest(pattern string) (bytes uint64) {
	for _, path := range m.glob(pattern) {
		if info, err := os.Stat(path); err == nil {
			bytes = max(bytes, uint64(info.Size()))
		}
	}
	return bytes
}
