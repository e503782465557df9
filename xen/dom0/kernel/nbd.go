// Package kernel makes a served disk a device of this host's kernel, from which Xen's block backend gives it to a guest.
//
//	guest ─► blkback ─► /dev/nbdN ─► socket ─► daemon             from the guest's next start on
//	guest ─► blkback ─► mapped device ─► /dev/nbdN ─► …           a guest that runs already: see StepIn
//
// A daemon that ends costs the guest a pause: its requests wait in the kernel until the next one has the device.
package kernel

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The commands and attributes of the kernel's client: include/uapi/linux/nbd-netlink.h.
const (
	commandConnect     = 1
	commandDisconnect  = 2
	commandReconfigure = 3

	attributeIndex       = 1
	attributeSize        = 2
	attributeBlock       = 3
	attributeTimeout     = 4
	attributeServerFlags = 5
	attributeSockets     = 7
	attributeDead        = 8
	attributeBackend     = 10
	itemSocket           = 1
	socketFD             = 1
)

const (
	sector = 512
	// dead is for how long requests wait for a daemon that ended, before the guest sees an error.
	dead = 24 * time.Hour
	// retry is after what time the kernel looks whether a request can go on, in milliseconds.
	retry = "1000"
	// largestDiscard is in bytes. Some kernels would merge discards beyond the 32 bits that a request has for its length.
	largestDiscard = "1073741824"
	// devices is how many the module creates when it is loaded. It adds others on demand, up to maxDevices, which no host reaches.
	devices, maxDevices = 64, 1 << 16
)

// Attach makes the disk of a VM, which is served on a socket, a device. For a guest that runs, one that an earlier life of the daemon left gets this server.
// Any other guest gets a new one: the domain before it may still have the old one open, which the kernel gives up as soon as that is closed.
func Attach(name, socket string, size int64, running bool) (device string, err error) {
	if err := load(); err != nil {
		return "", err
	}
	d, found := find(blockDevices, name)
	if found && !running {
		if err := d.disconnect(); err != nil {
			return "", err
		}
		d.turn, found = d.turn+1, false
	}
	conn, offered, err := dial(socket)
	if err != nil {
		return "", err
	}
	defer conn.Close() // the kernel has its own reference
	file, err := conn.File()
	if err != nil {
		return "", err
	}
	defer file.Close()
	if err := unix.SetNonblock(int(file.Fd()), false); err != nil {
		return "", err
	}
	sockets := nl.NewRtAttr(attributeSockets|unix.NLA_F_NESTED, nil)
	sockets.AddRtAttr(itemSocket|unix.NLA_F_NESTED, nil).AddRtAttr(socketFD, nl.Uint32Attr(uint32(file.Fd())))
	serve := func(index int, command uint8, more ...*nl.RtAttr) error {
		err := order(command, append(more, nl.NewRtAttr(attributeIndex, nl.Uint32Attr(uint32(index))), nl.NewRtAttr(attributeSize, nl.Uint64Attr(uint64(size))),
			nl.NewRtAttr(attributeTimeout, nl.Uint64Attr(0)), nl.NewRtAttr(attributeDead, nl.Uint64Attr(uint64(dead/time.Second))),
			nl.NewRtAttr(attributeBackend, nl.ZeroTerminated(d.owner())), sockets)...)
		if err != nil {
			err = fmt.Errorf("attach the disk of %s as /dev/nbd%d: %w", name, index, err)
		}
		return err
	}
	if found {
		err = serve(d.index, commandReconfigure)
	} else {
		d.index, err = take(blockDevices, func(index int) error {
			return serve(index, commandConnect, nl.NewRtAttr(attributeBlock, nl.Uint64Attr(uint64(offered.sectorSize))),
				nl.NewRtAttr(attributeServerFlags, nl.Uint64Attr(uint64(offered.flags))))
		})
	}
	if err != nil {
		return "", err
	}
	queue := fmt.Sprintf("%s/nbd%d/queue/", blockDevices, d.index)
	// Without this each request that was under way waits for half a minute when the daemon is back.
	err = os.WriteFile(queue+"io_timeout", []byte(retry), 0)
	if err == nil && !found && offered.flags&flagTrim != 0 {
		err = os.WriteFile(queue+"discard_max_bytes", []byte(largestDiscard), 0)
	}
	return d.path(), err
}

// Grow makes the device of a VM's disk larger while the guest uses it, and the guest's own mapped device if StepIn led it there. Xen's block backend
// tells the guest. Kernels before 5.8 leave it as it is until it is attached anew.
func Grow(name, own string, size int64) error {
	d, found := find(blockDevices, name)
	if !found {
		return nil
	}
	err := order(commandReconfigure, nl.NewRtAttr(attributeIndex, nl.Uint32Attr(uint32(d.index))), nl.NewRtAttr(attributeSize, nl.Uint64Attr(uint64(size))),
		nl.NewRtAttr(attributeBackend, nl.ZeroTerminated(d.owner())))
	if err != nil || own == "" {
		return err
	}
	return lengthen(own, size)
}

// Refresh has the kernel forget what it has read from the device of a VM for others than the guest.
func Refresh(name string) error {
	d, found := find(blockDevices, name)
	if !found {
		return nil
	}
	f, err := os.Open(d.path())
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.IoctlSetInt(int(f.Fd()), unix.BLKFLSBUF, 0)
}

// Detach takes the device of a VM away. There need not be one.
func Detach(name string) error {
	d, found := find(blockDevices, name)
	if !found {
		return nil
	}
	return d.disconnect()
}

// disconnect has all requests fail. The device stays until nobody has it open.
func (d owned) disconnect() error {
	return order(commandDisconnect, nl.NewRtAttr(attributeIndex, nl.Uint32Attr(uint32(d.index))))
}

// load loads the kernel's module if it is not there.
func load() error {
	taking.Lock() // the module shows before its devices do
	defer taking.Unlock()
	const place = "/sys/module/nbd"
	if _, err := os.Stat(place); err != nil {
		if said, err := exec.Command("modprobe", "nbd", "max_part=0", fmt.Sprintf("nbds_max=%d", devices)).CombinedOutput(); err != nil {
			return fmt.Errorf("load the kernel's module nbd (modprobe nbd max_part=0): %w: %s", err, bytes.TrimSpace(said))
		}
	}
	if parts, err := os.ReadFile(place + "/parameters/max_part"); err == nil && strings.TrimSpace(string(parts)) != "0" {
		return errors.New("the kernel's module nbd looks for partitions, and would wait for a guest that does not run: rmmod nbd, and modprobe nbd max_part=0")
	}
	return nil
}

// taking is held while a device is chosen and taken: when a host fails, all of its guests begin on another one together.
var taking sync.Mutex

// take connects the first device that nobody uses, and returns its number. The kernel refuses one that has no server but
// is open: udev probes each device right after the module is loaded, and again when its server has gone. It creates one that is missing.
func take(all string, connect func(index int) error) (int, error) {
	taking.Lock()
	defer taking.Unlock()
	for index := range maxDevices {
		if _, err := os.Stat(fmt.Sprintf("%s/nbd%d/pid", all, index)); err == nil {
			continue
		}
		if err := connect(index); !errors.Is(err, unix.EBUSY) {
			return index, err
		}
	}
	return 0, fmt.Errorf("all %d devices of the kernel's module nbd are in use", maxDevices)
}

// order gives the kernel's client a command.
func order(command uint8, attributes ...*nl.RtAttr) error {
	family, err := netlink.GenlFamilyGet("nbd")
	if err != nil {
		return fmt.Errorf("the kernel's module nbd is not loaded (modprobe nbd max_part=0): %w", err)
	}
	request := nl.NewNetlinkRequest(int(family.ID), unix.NLM_F_ACK)
	request.AddData(&nl.Genlmsg{Command: command, Version: 1})
	for _, a := range attributes {
		request.AddData(a)
	}
	_, err = request.Execute(unix.NETLINK_GENERIC, 0)
	return err
}
