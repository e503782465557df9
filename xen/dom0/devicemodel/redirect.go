package devicemodel

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/dom0/hypercall"
)

// spareDrive owns a new node until the guest's drive does. A node from blockdev-add would belong to the monitor, and stay connected
// after PV drivers have unplugged the disk.
const spareDrive = "holdfast-spare"

// RedirectDisks moves a domain's writable emulated disks from the files that QEMU has opened to NBD servers. libxl opens those files
// with cache=writeback, so that writes complete in dom0's page cache. O_DIRECT is no remedy: Linux cannot pin a guest's pages, so DMA fails.
//
// target returns the options of QEMU's NBD client for a file, or "" to leave it alone. QEMU completes and flushes its requests before
// it switches. It may run, wait for a state, or be open for checkpoints. The call may be repeated, also after an interruption.
func RedirectDisks(d hypercall.Domain, target func(file string) (string, error)) error {
	m, err := open(d, toolSocket)
	if err != nil {
		return err
	}
	return errors.Join(m.redirectDisks(target), m.Close())
}

func (m *Model) redirectDisks(target func(file string) (string, error)) error {
	drives, err := m.drives()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(drives, func(d drive) bool { return d.Device == spareDrive }) { // of an attempt that was interrupted
		if _, err := m.human("drive_del " + spareDrive); err != nil {
			return err
		}
	}
	for _, d := range drives {
		if !d.writesToFile() {
			continue
		}
		options, err := target(d.Inserted.File)
		if err == nil && options != "" {
			err = m.redirect(d.Device, options)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writesToFile reports whether a drive is writable, and on a file or block device.
func (d drive) writesToFile() bool {
	return d.Device != "" && d.Inserted != nil && !d.Inserted.ReadOnly && strings.HasPrefix(d.Inserted.File, "/")
}

func (m *Model) redirect(name, options string) error {
	node := "nbd-" + name
	output, err := m.human(
		fmt.Sprintf("drive_add 0 if=none,id=%s,node-name=%s,%s", spareDrive, node, options),
		// QMP's blockdev-reopen needs every option of a node again, and libxl gives its nodes no names.
		fmt.Sprintf(`qemu-io %s "reopen -o file=%s"`, name, node),
		"drive_del "+spareDrive,
	)
	if err != nil {
		return err
	}
	drives, err := m.drives()
	if slices.ContainsFunc(drives, func(d drive) bool { return d.Device == name && d.writesToFile() }) {
		return failed(m.domain, "redirect "+name, fmt.Errorf("it kept its file, and answered %q", output))
	}
	return err
}

// human runs commands of QEMU's human monitor. Those report a failure only in their output.
func (m *Model) human(commands ...string) (output string, err error) {
	for _, command := range commands {
		var text string
		if err := m.do(command, "human-monitor-command", map[string]string{"command-line": command}, &text); err != nil {
			return output, err
		}
		output += text
	}
	return output, nil
}
