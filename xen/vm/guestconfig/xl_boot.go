package guestconfig

import (
	"errors"
	"fmt"
	"strings"

	"holdfast/xen/hypervisor/xlcfg"
)

// What the firmware of an HVM guest tries first. The other one comes second.
const (
	BootDisk = "disk"
	BootDisc = "disc"
)

// xlBootOrders has the values of boot in xl.cfg(5), where c is the disk and d the CD drive.
var xlBootOrders = map[string]string{BootDisk: "cd", BootDisc: "dc"}

// xlBoot returns what an HVM guest tries first, or "" if that is something else, such as the network.
func xlBoot(c xlcfg.Config) string {
	order := c.Text("boot")
	switch {
	case c.Text("kernel") != "": // QEMU loads that instead
		return ""
	case order == "" || strings.HasPrefix(order, "c"): // xl's default is cd
		return BootDisk
	case strings.HasPrefix(order, "d"):
		return BootDisc
	}
	return ""
}

func (t *xlText) setBoot(first string) error {
	order, known := xlBootOrders[first]
	if !known {
		return fmt.Errorf("a VM cannot boot from %q. Use %s or %s", first, BootDisk, BootDisc)
	}
	c := t.parsed()
	if !c.HVM() || c.Text("kernel") != "" {
		return errors.New("the VM has no boot order, because it does not boot through a firmware")
	}
	if xlBoot(c) != first {
		*t = xlText(xlcfg.SetText(string(*t), "boot", order))
	}
	return nil
}
