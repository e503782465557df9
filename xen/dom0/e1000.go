package dom0

import (
	"bytes"
	"os"
	"path/filepath"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// qemuLogs is where libxl begins a new log whenever it starts a device model.
const qemuLogs = "/var/log/xen"

// lacksLeanE1000 reports whether a guest's QEMU has failed to start because it does not know xlcfg.LeanE1000, as one after 10.0 may not.
// Such a QEMU can still load the state of a lean NIC. Only libxl knows which program it runs, so QEMU cannot be asked beforehand.
func lacksLeanE1000(logs string, definition hypervisor.Definition) bool {
	if c, _ := xlcfg.Parse(definition.Config); c.LeanE1000Options() == nil {
		return false
	}
	log, err := os.ReadFile(filepath.Join(logs, "qemu-dm-"+definition.Name+".log"))
	return err == nil && bytes.Contains(log, []byte("can't apply global "+xlcfg.LeanE1000Property))
}
