package dom0

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/hypervisor"
)

// RedirectDisks implements hypervisor.DiskRedirector.
func (d *domain) RedirectDisks(serve func(hypervisor.EmulatedDisk) (string, error)) error {
	info, err := d.host.xen.Info(d.number)
	if err != nil || !info.Emulated {
		return err
	}
	err = devicemodel.RedirectDisks(d.number, func(file string) (string, error) {
		disk, err := findEmulatedDisk(d.host.store, int(d.number), file)
		if err != nil || disk.Name == "" {
			return "", err
		}
		return serve(disk)
	})
	if errors.Is(err, fs.ErrNotExist) { // qemu-xen-traditional has no monitor, but a guest with PV drivers does not use its disks
		if connected, _ := d.DiskProperties(); len(connected) > 0 {
			return nil
		}
	}
	return err
}

// findEmulatedDisk returns the disk for which QEMU has opened a file: its target, or the device that a hotplug script has made of that.
// It has no name if it is a plain file that the toolstack does not know, such as one from device_model_args.
func findEmulatedDisk(store storeReader, domain int, file string) (disk hypervisor.EmulatedDisk, err error) {
	err = eachBackend(store, domain, func(read func(string) string) {
		target := strings.TrimPrefix(read("params"), "aio:") // which is how qdisk says raw
		if (file == target || file == read("physical-device-path")) && read("mode") == "w" {
			disk.Name = read("dev")
		}
	})
	if err == nil && disk.Name == "" && strings.HasPrefix(file, "/dev/") {
		err = fmt.Errorf("the device model writes to %q, which is no disk of the guest in dom0", file)
	}
	if err != nil || disk.Name == "" {
		return disk, err
	}
	pid, err := store.Read(fmt.Sprintf("/local/domain/%d/image/device-model-pid", domain))
	if err == nil {
		disk.Process, err = strconv.Atoi(pid)
	}
	return disk, err
}
