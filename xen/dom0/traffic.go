package dom0

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"holdfast/xen/hypervisor"
)

// NetworkTraffic implements hypervisor.Domain.
func (d *domain) NetworkTraffic() (map[string]hypervisor.Traffic, error) {
	return readNetworkTraffic(d.host.store, int(d.number), networkDevices)
}

// DiskTraffic implements hypervisor.Domain.
func (d *domain) DiskTraffic() (map[string]hypervisor.Traffic, error) {
	return readDiskTraffic(d.host.store, int(d.number), "/sys/dev/block")
}

// readNetworkTraffic reads the counters of the NICs' ends in dom0, which receive what the guest sends. Their drivers count a packet
// once, before the plug or a tunnel gets it. Unlike netlink, sysfs does not take the lock that the plug needs for each checkpoint.
//
// A NIC of an HVM guest has two ends. QEMU's tap device carries the traffic until the guest's PV drivers unplug it, and netback's after that.
func readNetworkTraffic(store nodeStore, id int, devices string) (map[string]hypervisor.Traffic, error) {
	r, folder := nodeReader{store: store}, fmt.Sprintf("/libxl/%d/device/vif", id)
	traffic := map[string]hypervisor.Traffic{}
	for _, n := range r.list(folder) {
		name := cmp.Or(r.read(folder+"/"+n+"/vifname"), fmt.Sprintf("vif%d.%s", id, n))
		for _, end := range []string{name, name + emulatedNIC} {
			toGuest := readCounters(filepath.Join(devices, end, "statistics/tx_bytes"))
			fromGuest := readCounters(filepath.Join(devices, end, "statistics/rx_bytes"))
			if len(toGuest) == 1 && len(fromGuest) == 1 {
				traffic[end] = hypervisor.Traffic{In: toGuest[0], Out: fromGuest[0]}
			}
		}
	}
	return traffic, r.err
}

// The fields of a block device's file stat, and their unit: see Documentation/block/stat.rst in Linux.
const (
	statSectorsRead, statSectorsWritten = 2, 6
	statSectorBytes                     = 512
)

// readDiskTraffic reads the counters of the block devices behind the disks. Those of blkback would lack what an HVM guest transfers
// through its emulated controller.
func readDiskTraffic(store nodeStore, id int, devices string) (map[string]hypervisor.Traffic, error) {
	r, folder := nodeReader{store: store}, fmt.Sprintf("/local/domain/0/backend/vbd/%d", id)
	traffic := map[string]hypervisor.Traffic{}
	for _, n := range r.list(folder) {
		var major, minor uint32
		_, err := fmt.Sscanf(r.read(folder+"/"+n+"/physical-device"), "%x:%x", &major, &minor)
		if err != nil || r.read(folder+"/"+n+"/device-type") == "cdrom" {
			continue
		}
		device := fmt.Sprintf("%d:%d", major, minor)
		if stat := readCounters(filepath.Join(devices, device, "stat")); len(stat) > statSectorsWritten {
			traffic[device] = hypervisor.Traffic{In: stat[statSectorsRead] * statSectorBytes, Out: stat[statSectorsWritten] * statSectorBytes}
		}
	}
	return traffic, r.err
}

// readCounters returns the numbers in a file of sysfs, or nil. Its device can disappear at any time.
func readCounters(path string) (counters []uint64) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	for field := range strings.FieldsSeq(string(text)) {
		counter, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return nil
		}
		counters = append(counters, counter)
	}
	return counters
}
