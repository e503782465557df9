package cabling

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/member"
)

// Links are the names of the replication links.
var Links = []string{"a1", "a2"}

// End is one host's end of a link.
type End struct {
	NIC     string       `json:"nic"`
	Address netip.Prefix `json:"address"`
}

// stanza begins a link's file. See interfaces(5).
const stanza = "# A replication link of Holdfast.\nauto %s\niface %s inet static\n    address %s\n"

func (h Host) file(link string) string { return filepath.Join(h.Folder, "holdfast-"+link) }

// assigned returns what a link's file says, or the zero End.
func (h Host) assigned(link string) End {
	text, _ := os.ReadFile(h.file(link)) // a missing file does not parse
	return ParseEnd(string(text))
}

// ParseEnd returns what the text of a link's file says, or the zero End.
func ParseEnd(text string) (end End) {
	var address string
	if _, err := fmt.Sscanf(text, stanza, &end.NIC, &end.NIC, &address); err != nil {
		return End{}
	}
	end.Address, _ = netip.ParsePrefix(address)
	return end
}

// FileText returns the text of a link's file.
func (e End) FileText() string {
	return fmt.Sprintf(stanza+jumboOption, e.NIC, e.NIC, e.Address, e.Address.Masked(), e.Address.Addr())
}

// Assign gives a link a NIC and an address, now and after each boot, in place of what it had. The zero End only removes that.
// After an interruption, it can be called with the same or with other arguments.
func (h Host) Assign(link string, end End) error {
	if !slices.Contains(Links, link) {
		return fmt.Errorf("there is no replication link %q", link)
	}
	for _, other := range Links {
		if old := h.assigned(other); old.NIC != "" && (other == link || old.NIC == end.NIC) {
			if err := h.remove(other, old); err != nil {
				return fmt.Errorf("take link %s off %s: %w", other, old.NIC, err)
			}
		}
	}
	if end == (End{}) {
		return nil
	}
	if err := h.add(link, end); err != nil {
		return fmt.Errorf("give %s the address %s: %w", end.NIC, end.Address, err)
	}
	return nil
}

func (h Host) add(link string, end End) error {
	device, address, err := end.resolve()
	if err != nil {
		return err
	}
	if err := member.ReplaceFile(h.file(link), []byte(end.FileText()), 0o644); err != nil {
		return err
	}
	// A probe that was killed has left ARP off.
	if err := errors.Join(netlink.AddrReplace(device, address), netlink.LinkSetARPOn(device), netlink.LinkSetUp(device)); err != nil {
		return err
	}
	allowJumboFrames(device, end.Address)
	return nil
}

func (h Host) remove(link string, end End) error {
	if device, address, err := end.resolve(); err == nil {
		if err := netlink.AddrDel(device, address); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return err
		}
		if device.Attrs().MTU == jumboMTU { // nothing would probe its next use
			if err := netlink.LinkSetMTU(device, standardMTU); err != nil {
				return err
			}
		}
	}
	return os.Remove(h.file(link))
}

func (e End) resolve() (netlink.Link, *netlink.Addr, error) {
	device, err := netlink.LinkByName(e.NIC)
	if err != nil {
		return nil, nil, err
	}
	address, err := netlink.ParseAddr(e.Address.String())
	return device, address, err
}
