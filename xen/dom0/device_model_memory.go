package dom0

import (
	"fmt"
	"os"
	"strings"

	"holdfast/xen/hypervisor"
)

// usualDeviceModelKiB is several times the memory of a QEMU that has just started.
const usualDeviceModelKiB = 64 << 10

// DeviceModelExcess implements hypervisor.DeviceModelMeter.
func (d *domain) DeviceModelExcess() (float64, error) {
	r := nodeReader{store: d.host.store}
	pid := r.read(fmt.Sprintf("/local/domain/%d/image/device-model-pid", d.number))
	if pid == "" {
		return 0, r.err
	}
	if deviceModelExited(pid, d.number) {
		return 0, hypervisor.ErrDeviceModelExited
	}
	return excessOf("/proc/"+pid+"/status", "/proc/meminfo")
}

// excessOf counts only a process's anonymous memory, because the pages that QEMU maps of its guest are not dom0's.
func excessOf(status, meminfo string) (float64, error) {
	used, err := sumKiB(status, "RssAnon", "VmSwap")
	if err != nil {
		return 0, err
	}
	total, err := sumKiB(meminfo, "MemTotal")
	if err != nil {
		return 0, err
	}
	return float64(max(used-usualDeviceModelKiB, 0)) / float64(max(total, 1)), nil
}

// sumKiB adds up lines such as "MemTotal: 1024 kB".
func sumKiB(file string, keys ...string) (sum int64, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	for _, key := range keys {
		var kib int64
		_, value, _ := strings.Cut("\n"+string(text), "\n"+key+":")
		if _, err := fmt.Sscan(value, &kib); err != nil {
			return 0, fmt.Errorf("%s in %s: %w", key, file, err)
		}
		sum += kib
	}
	return sum, nil
}
