package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/toolstack"
)

// System is a machine: its root directory, and the little that /sys and /proc do not show. Paths in arguments are absolute.
type System interface {
	fs.ReadLinkFS
	// Route returns the interface through which packets between two addresses leave, and the subnet of the local address.
	Route(from, to netip.Addr) (device string, subnet netip.Prefix, err error)
	// RouteMTU returns the MTU of the route between two addresses, or 0 if it has none besides that of its interface.
	RouteMTU(from, to netip.Addr) int
	// Locate returns a path without its symbolic links, and the "major:minor" of the device if it is a block device.
	Locate(path string) (resolved, device string, err error)
	// Space returns the free and the total bytes of the file system that has a path.
	Space(path string) (free, total int64, err error)
	// OldNBD reports whether the kernel's module nbd is one with which a restarted daemon loses its devices.
	OldNBD() bool
	// XenLog returns the hypervisor's messages, or "" if they cannot be read.
	XenLog(ctx context.Context) string
}

// Linux returns the machine on which this program runs.
func Linux() System { return linux{os.DirFS("/").(fs.ReadLinkFS)} }

type linux struct{ fs.ReadLinkFS }

func (linux) Route(from, to netip.Addr) (string, netip.Prefix, error) {
	routes, err := netlink.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.AsSlice()})
	if err == nil && len(routes) == 0 {
		err = errors.New("there is none")
	}
	if err != nil {
		return "", netip.Prefix{}, fmt.Errorf("look up the route to %s: %w", to, err)
	}
	device, err := net.InterfaceByIndex(routes[0].LinkIndex)
	if err != nil {
		return "", netip.Prefix{}, err
	}
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr() == from {
			return device.Name, prefix.Masked(), nil
		}
	}
	return device.Name, netip.Prefix{}, err
}

func (linux) RouteMTU(from, to netip.Addr) int {
	routes, err := netlink.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.AsSlice()})
	if err != nil || len(routes) == 0 {
		return 0 // Route reports that
	}
	return routes[0].MTU
}

func (linux) Locate(path string) (resolved, device string, err error) {
	if resolved, err = filepath.EvalSymlinks(path); err != nil {
		return "", "", err
	}
	var stat unix.Stat_t
	if err := unix.Stat(resolved, &stat); err != nil {
		return "", "", &fs.PathError{Op: "stat", Path: resolved, Err: err}
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFBLK {
		device = fmt.Sprintf("%d:%d", unix.Major(stat.Rdev), unix.Minor(stat.Rdev))
	}
	return resolved, device, nil
}

func (linux) Space(path string) (free, total int64, err error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	return int64(stat.Bavail) * stat.Bsize, int64(stat.Blocks) * stat.Bsize, nil
}

// OldNBD asks the module itself whether it knows the attribute, because distributions port features back.
func (linux) OldNBD() bool {
	const backendIdentifier = 10 // in nbd-netlink.h, since Linux 5.14
	if _, err := os.Stat("/sys/module/nbd"); err != nil {
		return false // asking would make Linux 6.12 load it, with parameters under which no guest's disk can be attached
	}
	family, err := netlink.GenlFamilyGet("nbd")
	return err == nil && family.MaxAttr < backendIdentifier
}

func (linux) XenLog(ctx context.Context) string {
	log, _ := toolstack.XL{}.Log(ctx)
	return log
}

// holeBytes returns how much of a sparse file has no blocks yet.
func holeBytes(info fs.FileInfo) int64 {
	if stat, is := info.Sys().(*syscall.Stat_t); is {
		return max(0, info.Size()-stat.Blocks*512)
	}
	return 0
}

// attribute returns the line in a file of /sys, or "" if that cannot be read.
func attribute(system System, name string) string {
	text, _ := fs.ReadFile(system, name)
	return strings.TrimSpace(string(text))
}

// entries returns the names in a directory, or nothing if that cannot be read.
func entries(system System, dir string) (names []string) {
	list, _ := fs.ReadDir(system, dir)
	for _, entry := range list {
		names = append(names, entry.Name())
	}
	return names
}
