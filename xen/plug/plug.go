// Package plug holds back what a guest says to its network until it may leave the host (R1).
//
//	guest ─► vif ─► ingress: redirect ─► ifb ─► qdisc "plug" ─► (as if it came from the vif) ─► bridge
//
// The kernel's plug counts packets and remembers one mark. A mark that comes before the one before it was released takes that one's place, and
// what lies before it waits for Pass.
package plug

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"holdfast/xen/netdev"
)

// The actions of the kernel's plug: TCQ_PLUG_* of uapi/linux/pkt_sched.h.
const (
	actionMark    = 0
	actionRelease = 1
	actionPass    = 2
	actionLimit   = 3
)

// room is how many bytes of output may wait. More than a guest says in an epoch; what comes then is dropped, as by any full queue.
const room = 256 << 20

// Plug is the plug of one network card. Its orders may come from several goroutines.
type Plug struct {
	card  string           // the card's end in dom0
	guest net.HardwareAddr // the guest's own end
	queue netlink.Link
	*bell
	orders *os.File // a netlink socket: each answer of the guest waits for two orders, and to make a socket takes longer than both

	mu      sync.Mutex
	passing bool
}

// Insert puts a plug between a guest's card and the rest of the network; what the guest says waits from then on. An earlier
// one in its place goes on as it is. guest is the address of the guest's own end.
func Insert(card string, guest net.HardwareAddr) (*Plug, error) {
	p := &Plug{card: card, guest: guest}
	if err := p.insert(); err != nil {
		p.hangUp()
		return nil, fmt.Errorf("plug for %s: %w", card, err)
	}
	return p, nil
}

// queueName is the name of the device whose queue is the plug. Those of Linux have up to 15 letters.
func queueName(card string) string { return "hf" + strings.TrimPrefix(card, "vif") }

func (p *Plug) insert() error {
	guest, err := netlink.LinkByName(p.card)
	if err != nil {
		return err
	}
	if p.bell, err = newBell(guest.Attrs().Index); err != nil {
		return fmt.Errorf("watch for the guest's output: %w", err)
	}
	socket, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	p.orders = os.NewFile(uintptr(socket), "netlink")
	name, earlier := queueName(p.card), true
	if p.queue, err = netlink.LinkByName(name); err != nil {
		earlier = false
		attributes := netlink.NewLinkAttrs()
		attributes.Name, attributes.MTU = name, guest.Attrs().MTU
		if err := netlink.LinkAdd(&netlink.Ifb{LinkAttrs: attributes}); err != nil {
			return fmt.Errorf("add a queue (module ifb): %w", err)
		}
		if p.queue, err = netlink.LinkByName(name); err != nil {
			return err
		}
	}
	if err := p.change(unix.NLM_F_CREATE|unix.NLM_F_REPLACE, actionLimit); err != nil { // to one that is there it says its limit once more
		return fmt.Errorf("add the plug (module sch_plug): %w", err)
	}
	if err := netlink.LinkSetUp(p.queue); err != nil {
		return err
	}
	entrance := ingress(guest)
	if err := netlink.QdiscAdd(entrance); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("intercept the guest's output (module sch_ingress): %w", err)
	}
	redirect := &netlink.MatchAll{
		FilterAttrs: netlink.FilterAttrs{LinkIndex: guest.Attrs().Index, Parent: netlink.HANDLE_MIN_INGRESS, Priority: 1, Handle: 1, Protocol: unix.ETH_P_ALL},
		Actions:     []netlink.Action{netlink.NewMirredAction(p.queue.Attrs().Index)},
	}
	err = netlink.FilterAdd(redirect)
	if errors.Is(err, unix.EEXIST) && earlier {
		err = nil // an earlier life led it there
	}
	if err != nil {
		return fmt.Errorf("redirect it through the plug (modules cls_matchall, act_mirred): %w", err)
	}
	return nil
}

// ingress is where what the guest sends enters dom0. What it is sent leaves there too, which package overhear uses.
func ingress(guest netlink.Link) netlink.Qdisc {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: guest.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}

// change gives the plug an order, or makes it.
func (p *Plug) change(flags int, action uint32) error {
	request := nl.NewNetlinkRequest(unix.RTM_NEWQDISC, flags|unix.NLM_F_ACK)
	request.AddData(&nl.TcMsg{
		Family: nl.FAMILY_ALL, Ifindex: int32(p.queue.Attrs().Index), Handle: netlink.MakeHandle(1, 0), Parent: netlink.HANDLE_ROOT,
	})
	request.AddData(nl.NewRtAttr(nl.TCA_KIND, nl.ZeroTerminated("plug")))
	options := make([]byte, 8)
	nl.NativeEndian().PutUint32(options, action)
	nl.NativeEndian().PutUint32(options[4:], room)
	request.AddData(nl.NewRtAttr(nl.TCA_OPTIONS, options))
	if _, err := p.orders.Write(request.Serialize()); err != nil {
		return err
	}
	var answer [unix.SizeofNlMsghdr + 4]byte // the head of the only one, and its error; the kernel drops the rest
	if _, err := p.orders.Read(answer[:]); err != nil {
		return err
	}
	if failure := -int32(nl.NativeEndian().Uint32(answer[unix.SizeofNlMsghdr:])); failure != 0 {
		return unix.Errno(failure)
	}
	return nil
}

// hangUp closes the sockets that there are.
func (p *Plug) hangUp() {
	if p.bell != nil {
		_ = p.socket.Close()
	}
	_ = p.orders.Close()
}

func (p *Plug) order(what string, action uint32) error {
	if err := p.change(0, action); err != nil {
		return fmt.Errorf("plug of %s: %s: %w", p.card, what, err)
	}
	return nil
}

// Hold makes what the guest says from now on wait.
func (p *Plug) Hold() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.passing = false
	return p.order("hold", actionMark) // the kernel has one order for both
}

// Mark remembers where in the output an epoch ends, if it waits at all.
func (p *Plug) Mark() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.passing {
		return nil // the kernel would take it for Hold
	}
	return p.order("mark", actionMark)
}

// Release lets everything before the mark go.
func (p *Plug) Release() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.passing {
		return nil
	}
	return p.order("release", actionRelease)
}

// Pass lets everything go, now and from now on.
func (p *Plug) Pass() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.passing = true
	return p.order("pass", actionPass)
}

// Drop puts a new plug, which holds, in the place of this one.
func (p *Plug) Drop() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := netlink.LinkSetDown(p.queue); err != nil { // what is led to a device that is down is dropped
		return fmt.Errorf("plug of %s: drop: %w", p.card, err)
	}
	if err := p.remove(); err != nil {
		return fmt.Errorf("plug of %s: drop: %w", p.card, err)
	}
	p.passing = false
	if err := p.change(unix.NLM_F_CREATE|unix.NLM_F_REPLACE, actionLimit); err != nil {
		return fmt.Errorf("plug of %s: drop: %w", p.card, err)
	}
	if err := netlink.LinkSetUp(p.queue); err != nil {
		return fmt.Errorf("plug of %s: drop: %w", p.card, err)
	}
	return nil
}

// remove removes the plug from its queue, with what waits there.
func (p *Plug) remove() error {
	return netlink.QdiscDel(&netlink.GenericQdisc{QdiscType: "plug", QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: p.queue.Attrs().Index, Handle: netlink.MakeHandle(1, 0), Parent: netlink.HANDLE_ROOT,
	}})
}

// Shut drops what waits, and all that the guest still says.
func (p *Plug) Shut() error {
	if err := netlink.LinkSetDown(p.queue); err != nil {
		return fmt.Errorf("plug of %s: shut: %w", p.card, err)
	}
	return nil
}

// Remove takes the plug away. The card may be gone, or go on without it.
func (p *Plug) Remove() error {
	defer p.hangUp()
	if guest, err := netlink.LinkByName(p.card); err == nil {
		if err := netlink.QdiscDel(ingress(guest)); err != nil {
			return fmt.Errorf("plug of %s: bypass it: %w", p.card, err)
		}
	}
	if err := netlink.LinkDel(p.queue); err != nil && !errors.Is(err, unix.ENODEV) { // Sweep may have been here
		return fmt.Errorf("plug of %s: remove: %w", p.card, err)
	}
	return nil
}

// Sweep removes the queues of all cards of a domain that is gone, also of cards that were gone before anybody could say so.
func Sweep(domain string) error {
	links, err := netdev.List()
	if err != nil {
		return fmt.Errorf("plugs of domain %s: %w", domain, err)
	}
	var failures []error
	for _, link := range links {
		if strings.HasPrefix(link.Attrs().Name, queueName("vif"+domain+".")) {
			failures = append(failures, netlink.LinkDel(link))
		}
	}
	return errors.Join(failures...)
}
