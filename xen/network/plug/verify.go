package plug

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Verify reports whether the NIC's output bypasses the plug, because another program has removed its filter, and puts that back. An
// error with bypassed means that the output still does so. Verify must not be called during or after Remove.
func (p *Plug) Verify() (bypassed bool, err error) {
	p.filters.Lock()
	defer p.filters.Unlock()
	guest := p.device()
	filters, err := netlink.FilterList(guest, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return false, fmt.Errorf("plug of %s: list its filters: %w", p.nic, err)
	}
	if slices.ContainsFunc(filters, p.leadsHere) {
		return false, nil
	}
	switch err := p.intercept(guest, false); {
	case errors.Is(err, unix.ENODEV): // the NIC is gone, and its filter with it
		return false, nil
	case err != nil:
		return true, fmt.Errorf("plug of %s: %w", p.nic, err)
	}
	return true, nil
}

func (p *Plug) leadsHere(f netlink.Filter) bool {
	all, is := f.(*netlink.MatchAll)
	return is && all.Priority == filterPriority && slices.ContainsFunc(all.Actions, func(a netlink.Action) bool {
		redirect, is := a.(*netlink.MirredAction)
		return is && all.Priority == filterPriority && redirect.Ifindex == p.queue.Attrs().Index
	})
}
