package cabling

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"

	"holdfast/xen/member"
)

// PinNames has udev give the links' NICs their present names in later boots too. A card that dies or is added can renumber the PCI
// bus, and would take both links down. folder is for files of systemd.link(5).
func (h Host) PinNames(folder string) error { return h.pinNames(folder, netlink.LinkByName) }

func (h Host) pinNames(folder string, find func(name string) (netlink.Link, error)) (err error) {
	for _, link := range Links {
		// Only the first file that matches counts, so this one comes after the administrator's, and before 99-default.link.
		file := filepath.Join(folder, "98-holdfast-"+link+".link")
		name, wanted := h.assigned(link).NIC, ""
		if name != "" && !strings.HasPrefix(name, "eth") { // the kernel may give one of its own names to another NIC first
			nic, missing := find(name)
			if missing != nil {
				continue // the file is needed for its return
			}
			if mac := nic.Attrs().PermHWAddr; len(mac) > 0 {
				wanted = fmt.Sprintf("[Match]\nPermanentMACAddress=%s\n\n[Link]\nName=%s\n", mac, name)
			}
		}
		err = errors.Join(err, updateFile(file, wanted))
	}
	return err
}

// updateFile removes a file that is to be empty.
func updateFile(file, wanted string) error {
	old, err := os.ReadFile(file)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case string(old) == wanted:
		return nil
	case wanted == "":
		return os.Remove(file)
	}
	return member.ReplaceFile(file, []byte(wanted), 0o644)
}
