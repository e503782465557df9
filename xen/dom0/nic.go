package dom0

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/vishvananda/netlink"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/mirroring"
	"holdfast/xen/network/plug"
	"holdfast/xen/network/redirect"
	"holdfast/xen/network/tunnel"
)

// nicHandle is a guest's NIC: its plug, and its way to the network.
type nicHandle struct {
	*plug.Plug
	end    string // in dom0
	number string // among the guest's NICs
	guest  net.HardwareAddr

	mu       sync.Mutex
	receiver *mirroring.Receiver // of the twin's host; nil: it does not listen
	record   *mirroring.Record   // of the guest's host; nil: it tells nothing
	gone     bool                // nothing is put in place any more

	links    *redirect.Links
	keepAcks bool
}

// ThinAcks is that of the plug, unless the host's configuration forbids it.
func (c *nicHandle) ThinAcks(on bool) error { return c.Plug.ThinAcks(on && !c.keepAcks) }

// FilterBPDUs has the plug drop the guest's BPDUs, unless its configuration lets them pass.
func (c *nicHandle) FilterBPDUs(guest hypervisor.Definition) error {
	config, err := xlcfg.Parse(guest.Config)
	return errors.Join(err, c.DropBPDUs(!config.PassesBPDUs()))
}

// unplugged reports whether the guest has put away its emulated NIC, because it uses that of Xen's kind. Nothing has to be done about this end then.
func (c *nicHandle) unplugged() bool {
	if !strings.HasSuffix(c.end, emulatedNIC) {
		return false
	}
	_, err := netlink.LinkByName(c.end)
	return errors.As(err, &netlink.LinkNotFoundError{})
}

// Announce tells the guest's network where the guest is.
func (c *nicHandle) Announce() error {
	if c.unplugged() {
		return nil
	}
	return c.Plug.Announce()
}

func (c *nicHandle) Back() error { return redirect.Back(c.end) }

func (c *nicHandle) Lead(t hypervisor.Tunnel) error {
	if c.unplugged() {
		return nil
	}
	number, err := strconv.Atoi(c.number)
	if err != nil {
		return err
	}
	way, err := tunnelOf(t, number)
	if err == nil {
		err = c.links.Lead(c.end, way)
	}
	return err
}

// question returns the tunnel for what clients ask. Its number is no other tunnel's. Only NICs of Xen's kind have one: with an emulated one it is not known
// when the guest listens.
func (c *nicHandle) question(t hypervisor.Tunnel) (way tunnel.Tunnel, has bool) {
	number, err := strconv.Atoi(c.number)
	if err != nil || strings.HasSuffix(c.end, emulatedNIC) {
		return way, false
	}
	way, err = tunnelOf(t, number)
	way.Number |= questions
	return way, err == nil
}

// questions is the part of their numbers that tells these tunnels from others.
const questions = 1 << 23

func (c *nicHandle) Tell(t hypervisor.Tunnel) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	way, has := c.question(t)
	switch {
	case !has || c.gone:
		return nil
	case t == hypervisor.Tunnel{}:
		return c.quiet()
	}
	err := mirroring.Tell(c.end, way)
	if err == nil && c.record == nil {
		c.record, err = mirroring.NewRecord(c.end)
	}
	return err
}

func (c *nicHandle) quiet() (err error) {
	if c.record != nil {
		err = c.record.Close()
		c.record = nil
	}
	return errors.Join(err, mirroring.Quiet(c.end))
}

func (c *nicHandle) Said() [][]byte {
	if !c.mu.TryLock() {
		return nil // the guest is not to wait for the kernel's devices
	}
	defer c.mu.Unlock()
	if c.record == nil {
		return nil
	}
	return c.record.Take()
}

func (c *nicHandle) Hear(t hypervisor.Tunnel) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hear(t)
}

func (c *nicHandle) hear(t hypervisor.Tunnel) (err error) {
	if c.receiver != nil {
		err = c.receiver.Close()
		c.receiver = nil
	}
	if way, has := c.question(t); has && !c.gone && err == nil && t != (hypervisor.Tunnel{}) {
		c.receiver, err = mirroring.Listen(way, c.end, c.guest)
	}
	return err
}

func (c *nicHandle) Forget() {
	if !c.mu.TryLock() {
		return // it only begins to listen, or ends that, which takes a while
	}
	defer c.mu.Unlock()
	if c.receiver != nil {
		c.receiver.Forget()
	}
}

// listener returns the NIC's ear; nil: it can have none. One that nobody tells anything still hears what comes to this host.
func (c *nicHandle) listener() *mirroring.Receiver {
	if c.receiver == nil && !c.gone && !strings.HasSuffix(c.end, emulatedNIC) {
		c.receiver = mirroring.New(c.guest)
	}
	return c.receiver
}

func (c *nicHandle) Alert(on bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch receiver := c.listener(); {
	case receiver == nil:
		return nil
	case on:
		return receiver.Stay(c.end)
	default:
		return receiver.Leave()
	}
}

func (c *nicHandle) Repeat(ctx context.Context, said [][]byte) (questions int, err error) {
	for {
		changed := c.links.Next()
		questions, done, err := c.repeat(said)
		if done || err != nil {
			return questions, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, nil
		}
	}
}

func (c *nicHandle) repeat(said [][]byte) (questions int, done bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if receiver := c.listener(); receiver != nil {
		return receiver.Repeat(c.end, said)
	}
	return 0, true, nil
}

// Remove takes away all that was put in place.
func (c *nicHandle) Remove() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gone = true
	return errors.Join(c.hear(hypervisor.Tunnel{}), c.quiet(), c.Plug.Remove())
}

// mostNICs is how many NICs of a guest have a tunnel of their own.
const mostNICs = 16

// tunnelOf returns the tunnel of one of the guest's NICs.
func tunnelOf(t hypervisor.Tunnel, number int) (tunnel.Tunnel, error) {
	if number >= mostNICs {
		return tunnel.Tunnel{}, fmt.Errorf("guest NIC %d: only %d NICs can be redirected through the other host", number, mostNICs)
	}
	return tunnel.Tunnel{
		Number: uint32(t.VM)*mostNICs + uint32(number), Self: t.Self, Peer: t.Peer, Here: t.Here.AsSlice(), There: t.There.AsSlice(),
	}, nil
}

// WireGuard returns the device below all tunnels.
func (h *Dom0) WireGuard() hypervisor.WireGuard { return &h.wireGuard }

// Connected looks at the bridges of the guests' NICs, after it has given their trunks the guests' VLANs.
func (h *Dom0) Connected(definitions []hypervisor.Definition) (bool, error) {
	var all []redirect.Network
	var failures error
	for _, definition := range definitions {
		nics, err := nicsOf(definition)
		failures = errors.Join(failures, err)
		for _, nic := range nics {
			if nic.Bridge != xlcfg.Disconnected {
				all = append(all, networkOf(nic))
			}
		}
	}
	failures = errors.Join(failures, h.links.ExtendTrunks(all))
	works, err := h.links.Reach(all)
	return works, errors.Join(failures, err)
}

// Carry attaches a tunnel for each NIC to the bridge that the guest's NIC has here.
func (h *Dom0) Carry(definition hypervisor.Definition, t hypervisor.Tunnel) error {
	nics, err := nicsOf(definition)
	if err != nil {
		return err
	}
	for _, nic := range nics {
		way, e := tunnelOf(t, nic.ID)
		if e == nil {
			h.carried[way.Number] = true
			e = redirect.CarryOn(networkOf(nic), way)
		}
		err = errors.Join(err, e)
	}
	return err
}

// Drop ends Carry. Both are for one goroutine at a time.
func (h *Dom0) Drop(vm model.VMID) (err error) {
	for number := range mostNICs {
		way, e := tunnelOf(hypervisor.Tunnel{VM: vm}, number)
		if e == nil && h.carried[way.Number] {
			e = redirect.Drop(way.Number)
			h.carried[way.Number] = e != nil
		}
		err = errors.Join(err, e)
	}
	return err
}
