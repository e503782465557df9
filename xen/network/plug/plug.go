// Package plug holds back what a guest says to its network until it may leave the host (R1).
//
//	guest ─► vif ─► ingress: redirect ─► ifb ─► qdisc "prio" ─┬─► qdisc "plug" ─┬─► (as if it came from the vif) ─► bridge
//	                                                          └─► qdisc "plug" ─┘
//
// The kernel's plug counts packets and remembers one mark, so two of them hold the two marks that overlapping epochs need. Without
// sch_prio, or if an earlier daemon left it so, there is a single plug and one mark.
//
// The kernel has the packets and keeps holding them if the daemon dies. The marks belong to the Plug and die with it: what lies
// before a forgotten mark waits for Pass or Drop.
//
// Under a lease, a BPF program before the redirect lets packets go straight to the bridge, until a deadline that the kernel enforces.
// With ThinAcks, other programs drop redundant TCP ACKs before the plug and on the way to the guest.
// With DropBPDUs, one on the ifb and that of the lease drop the frames of the spanning tree.
package plug

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/base/worker"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/plug/thinning"
)

// Plug is the plug of one NIC. Its orders may come from several goroutines.
type Plug struct {
	nic   string           // the NIC's end in dom0
	index int              // of that
	guest net.HardwareAddr // the guest's own end
	queue netlink.Link
	*bell
	announcer announcer

	mu      sync.Mutex
	qdiscs  qdiscs
	buffer  buffer
	marks   int               // never changes
	thinner *thinning.Thinner // nil unless ThinAcks is on

	dropsBPDUs bool

	bypass    *bypass // nil until the first lease; a change needs both locks
	leaseEnd  time.Time
	gone      bool // the NIC was unplugged, as an emulated one is by a guest with PV drivers
	earlyMark bool // see releaseWaiting
	filters   sync.Mutex
	switching worker.Queue // switches the bell

	thinningChange sync.Mutex
	thinningWanted bool
}

// Insert puts a plug between a guest's NIC and the rest of the network; what the guest says waits from then on. An earlier
// one in its place goes on as it is. guest is the address of the guest's own end.
func Insert(nic string, guest net.HardwareAddr) (*Plug, error) {
	p := &Plug{nic: nic, guest: guest}
	if err := p.insert(); err != nil {
		p.hangUp()
		return nil, fmt.Errorf("plug for %s: %w", nic, err)
	}
	return p, nil
}

// queueName is the name of the device whose queue is the plug. Those of Linux have up to 15 letters.
func queueName(nic string) string { return "hf" + strings.TrimPrefix(nic, "vif") }

func (p *Plug) insert() error {
	guest, err := netlink.LinkByName(p.nic)
	if err != nil {
		return err
	}
	p.index = guest.Attrs().Index
	if p.bell, err = newBell(p.index); err != nil {
		return fmt.Errorf("watch for the guest's output: %w", err)
	}
	socket, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	p.qdiscs.socket = os.NewFile(uintptr(socket), "netlink")
	name, earlier := queueName(p.nic), true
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
	if err := p.adopt(); err != nil {
		return err
	}
	p.marks = p.buffer.bands
	return p.intercept(guest, earlier)
}

// ingress is where what the guest sends enters dom0. What it is sent leaves there too, which package mirroring uses.
//
// It must not be a qdisc of the kind "ingress". Open vSwitch deletes that from its ports whenever it starts, but it names the kind in
// its request, so the kernel refuses to delete a clsact (netdev_linux_set_policing in its lib/netdev-linux.c).
func ingress(guest netlink.Link) netlink.Qdisc {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: guest.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}

// adopt goes on with the qdiscs that the queue has, or builds them.
func (p *Plug) adopt() error {
	p.qdiscs.device = p.queue
	current, complete, err := p.qdiscs.find()
	if err != nil {
		return fmt.Errorf("look for an earlier plug: %w", err)
	}
	if !complete {
		return p.rebuild()
	}
	p.buffer = buffer{kernel: &p.qdiscs, bands: p.qdiscs.bands(), current: current}
	if err := p.qdiscs.command(current, actionLimit, room); err != nil {
		return fmt.Errorf("set the limit of the plug: %w", err)
	}
	return netlink.LinkSetUp(p.queue)
}

// rebuild gives the queue new qdiscs, which hold.
func (p *Plug) rebuild() error {
	if err := p.qdiscs.build(); err != nil {
		return err
	}
	p.buffer = buffer{kernel: &p.qdiscs, bands: p.qdiscs.bands()}
	return netlink.LinkSetUp(p.queue)
}

// hangUp closes the sockets that there are.
func (p *Plug) hangUp() {
	if p.bell != nil {
		_ = p.socket.Close()
	}
	_ = p.qdiscs.socket.Close()
	p.announcer.close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.thinner.Close()
	p.thinner = nil
	if p.bypass != nil {
		p.bypass.close()
		p.bypass = nil
	}
}

func (p *Plug) locked(what string, do func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := do(); err != nil {
		return fmt.Errorf("plug of %s: %s: %w", p.nic, what, err)
	}
	return nil
}

// withoutLease is locked for a command that ends the lease.
func (p *Plug) withoutLease(what string, do func() error) error {
	return p.locked(what, func() error {
		p.endLease()
		p.earlyMark = false
		return do()
	})
}

// Marks returns how many unreleased marks the plug can hold: 1 or 2.
func (p *Plug) Marks() int { return p.marks }

// Hold makes what the guest says from now on wait, and forgets the marks.
func (p *Plug) Hold() error { return p.withoutLease("hold", p.buffer.hold) }

// Mark remembers where in the output an epoch ends, if it waits at all. It fails if the plug already has as many marks as it can hold.
func (p *Plug) Mark() error {
	return p.locked("mark", func() error {
		if p.earlyMark {
			p.earlyMark = false
			p.switching.Add(p.bell.ring) // for what has come since
			return nil
		}
		if !p.buffer.passing {
			p.thinner.Mark() // before the reset, because what it delivers rings the bell
		}
		p.bell.reset()
		if p.thinner.Withholds() { // the reset may have forgotten that ACK, and this mark does not cover it
			p.switching.Add(p.bell.ring)
		}
		return p.buffer.mark()
	})
}

// Release lets everything before the oldest mark go, and forgets that mark.
func (p *Plug) Release() error {
	return p.locked("release", func() error {
		p.thinner.Release(len(p.buffer.marks))
		return p.buffer.release()
	})
}

// Pass lets everything go, now and from now on.
func (p *Plug) Pass() error {
	return p.withoutLease("pass", func() error {
		p.thinner.Pass()
		return p.buffer.pass()
	})
}

// Drop puts a new plug, which holds, in the place of this one.
func (p *Plug) Drop() error {
	return p.withoutLease("drop", func() error {
		defer p.thinner.Drop()
		return p.rebuild()
	})
}

// Shut drops what waits, and all that the guest still says.
func (p *Plug) Shut() error {
	return p.withoutLease("shut", func() error { return netlink.LinkSetDown(p.queue) })
}

// Remove takes the plug away. The NIC may be gone, or go on without it.
func (p *Plug) Remove() error {
	defer p.hangUp()
	if guest, err := netlink.LinkByName(p.nic); err == nil {
		if err := netlink.QdiscDel(ingress(guest)); err != nil {
			return fmt.Errorf("plug of %s: bypass it: %w", p.nic, err)
		}
	}
	if err := netlink.LinkDel(p.queue); err != nil && !errors.Is(err, unix.ENODEV) { // Sweep may have been here
		return fmt.Errorf("plug of %s: remove: %w", p.nic, err)
	}
	return nil
}

// Sweep removes the queues of all NICs of a domain that is gone, also of NICs that were gone before anybody could say so.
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
