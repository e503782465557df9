package dom0

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// Prepare looks for what a guest's configuration names, and loads what its plugs are made of.
func (h *Dom0) Prepare(ctx context.Context, definition hypervisor.Definition) error {
	c, err := xlcfg.Parse(definition.Config)
	if err != nil {
		return err
	}
	if err := lacksFirmware(c, defaultFirmware()); err != nil {
		return err
	}
	if _, err := prepareDisconnected(definition.Config); err != nil {
		return err
	}
	if err := lacks(c, networkDevices); err != nil || len(c["vif"]) == 0 {
		return err
	}
	for _, module := range []string{"ifb", "sch_plug", "sch_ingress", "cls_matchall", "act_mirred"} {
		if !missing("/sys/module/" + module) {
			continue
		}
		said, err := exec.CommandContext(ctx, "modprobe", module).CombinedOutput()
		if err != nil && ctx.Err() == nil { // a host that is slow lacks nothing
			return fmt.Errorf("the kernel's module %s cannot be loaded: %w: %s", module, err, bytes.TrimSpace(said))
		}
	}
	if missing("/sys/module/sch_prio") {
		_ = exec.CommandContext(ctx, "modprobe", "sch_prio").Run() // without it a plug holds one mark, and epochs do not overlap
	}
	return nil
}

// lacks returns the first file or bridge of a configuration that is certainly not there. networks is the folder with the host's network devices.
func lacks(c xlcfg.Config, networks string) error {
	files := []string{"bootloader", "firmware", "bios_path_override", "device_model_override"}
	if c.Text("bootloader") == "" { // else these are on the guest's disk
		files = append(files, "kernel", "ramdisk")
	}
	for _, key := range files {
		if path := c.Text(key); filepath.IsAbs(path) && missing(path) {
			return fmt.Errorf("its %s %s does not exist", key, path)
		}
	}
	for _, nic := range nicsOn(c, networks) {
		bridge := nic.Bridge
		plain := bridge[:strings.IndexAny(bridge+".", ".:")] // Open vSwitch has VLANs behind the name
		if !nic.Routed() && missing(filepath.Join(networks, bridge)) && missing(filepath.Join(networks, plain)) {
			return fmt.Errorf("its bridge %s does not exist", bridge)
		}
	}
	return nil
}

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
