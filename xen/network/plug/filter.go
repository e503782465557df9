package plug

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// One filter leads the NIC's output into the queue. Earlier releases expect a matchall at filterPriority, so the bypass of a lease is
// an action of that filter, and no filter of its own.
const filterPriority, standInPriority = 1, 2

func (p *Plug) device() netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: p.index}}
}

func (p *Plug) filter(priority uint16) *netlink.MatchAll {
	f := &netlink.MatchAll{
		FilterAttrs: netlink.FilterAttrs{LinkIndex: p.index, Parent: netlink.HANDLE_MIN_INGRESS, Priority: priority, Handle: 1, Protocol: unix.ETH_P_ALL},
	}
	if p.bypass != nil && priority == filterPriority {
		f.Actions = append(f.Actions, p.bypass.action())
	}
	f.Actions = append(f.Actions, netlink.NewMirredAction(p.queue.Attrs().Index))
	return f
}

// intercept leads the guest's output into the queue. earlier says that an earlier daemon may have done so.
func (p *Plug) intercept(guest netlink.Link, earlier bool) error {
	if err := netlink.QdiscAdd(ingress(guest)); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("intercept the guest's output (module sch_ingress): %w", err)
	}
	err := netlink.FilterAdd(p.filter(filterPriority))
	if errors.Is(err, unix.EEXIST) && earlier {
		err = p.removeEarlierBypass()
	}
	if err != nil {
		return fmt.Errorf("redirect it through the plug (modules cls_matchall, act_mirred): %w", err)
	}
	return nil
}

// removeEarlierBypass ends the lease of an earlier daemon, whose deadline this one cannot reach.
func (p *Plug) removeEarlierBypass() error {
	filters, err := netlink.FilterList(p.device(), netlink.HANDLE_MIN_INGRESS)
	hasBypass := func(f netlink.Filter) bool { return p.leadsHere(f) && len(f.(*netlink.MatchAll).Actions) > 1 }
	if err == nil && !slices.ContainsFunc(filters, hasBypass) {
		return nil
	}
	return p.replaceFilter()
}

// replaceFilter gives the filter its present actions. The kernel cannot change a matchall, so a second one holds the output meanwhile.
// That one stays, because a packet which is just being classified may miss the new filter.
func (p *Plug) replaceFilter() error {
	if err := netlink.FilterAdd(p.filter(standInPriority)); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	if err := netlink.FilterDel(p.filter(filterPriority)); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	return netlink.FilterAdd(p.filter(filterPriority))
}
