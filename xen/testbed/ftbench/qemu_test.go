package ftbench

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"holdfast/xen/dom0/devicemodel"
)

// The devices of a VM from holdfast create: after PV drivers have unplugged its disk and NIC, and without such drivers.
const (
	devicesWithDrivers = "-drive if=ide,index=3,media=cdrom -device VGA,romfile= -usb -device usb-tablet -serial null"
	devicesEmulated    = devicesWithDrivers + " -drive if=ide,format=raw,file=null-co:// -netdev hubport,id=n,hubid=0 -device e1000,netdev=n,romfile=,extra_mac_registers=off"
)

// startDeviceModel starts a device model that ends with this process. Its firmware only halts.
func startDeviceModel(folder, devices string) (*devicemodel.Model, error) {
	const machine = "-machine pc,suppress-vmdesc=on -m 16 -nodefaults -display none "
	const hlt = 0xf4
	socket, firmware := filepath.Join(folder, "qmp-%d"), filepath.Join(folder, "firmware")
	if err := os.WriteFile(firmware, bytes.Repeat([]byte{hlt}, 64<<10), 0o600); err != nil {
		return nil, err
	}
	options := append(strings.Fields(machine+devices), "-bios", firmware, "-qmp", "unix:"+fmt.Sprintf(socket, 0)+",server=on,wait=off")
	qemu := exec.Command(qemuProgram, append(options, devicemodel.MonitorsAt(folder+"/")...)...)
	qemu.Stderr, qemu.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := qemu.Start(); err != nil {
		return nil, err
	}
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		model, err := devicemodel.OpenAt(0, socket)
		if err == nil {
			return model, model.Begin()
		}
		if time.Since(began) > 10*time.Second {
			return nil, err
		}
	}
}
