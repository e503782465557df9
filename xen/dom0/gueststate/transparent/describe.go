package transparent

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// Bounds on what a guest says about itself.
const (
	mostCPUs       = 8192
	mostVCPUs      = 128 // Xen's limit for a PVH or HVM guest
	mostGrantPages = 256
	mostWatches    = 512
	mostPathBytes  = 2048
)

// description is a setup with what the primary needs to check a guest against it.
type description struct {
	setup
	perCPU    map[uint32]uint64 // by vCPU: the offset of its per-CPU variables
	frontends map[string]uint64 // by the name of a device that has a driver: its struct xenbus_device
}

// describe reads what a paused guest's kernel has set up. Its locks are free. The caller adds what Xen and xenstore know.
func (k *kernel) describe() (*description, error) {
	v, d := &virtual{space: k.space}, &description{perCPU: map[uint32]uint64{}, frontends: map[string]uint64{}}
	if v.uint64(k.eventOps) != k.fifoOps {
		v.fail("it does not use FIFO event channels (xen.fifo_events=0)")
	}
	if v.uint64(k.grantOps) != k.grantV1Ops {
		v.fail("it does not use version 1 of the grant table")
	}
	var upcall [1]byte
	v.read(k.upcall, upcall[:])
	d.Upcall = upcall[0] != 0
	for i := range count(v, k.eventPages, mostEventPages, "pages of event channels") {
		d.EventArray = append(d.EventArray, pageAt(v, v.uint64(k.eventArray+8*i)))
	}
	for i := range count(v, k.grantPages, mostGrantPages, "pages of grants") {
		d.GrantTable = append(d.GrantTable, state.Frame(v.uint64(v.uint64(k.grantFrames)+8*i)))
	}
	k.describeVCPUs(v, d)
	k.describeWatches(v, d)
	d.PIRQs, d.Clock = k.irqs.pirqs(v), k.describeClock(v)
	return d, v.err
}

// count reads a number that must not exceed most.
func count(v *virtual, address uint64, most uint32, what string) uint64 {
	n := v.uint32(address)
	if n > most {
		v.fail("it has %d %s, and at most %d are supported", n, what, most)
		return 0
	}
	return uint64(n)
}

func pageAt(v *virtual, address uint64) state.Frame {
	if address%state.PageBytes != 0 {
		v.fail("its kernel's pointer %#x is not that of a page", address)
	}
	return frameOf(v.physical(address))
}

func (k *kernel) describeVCPUs(v *virtual, d *description) {
	for i := range count(v, k.cpuCount, mostCPUs, "CPUs") {
		offset := v.uint64(k.cpuOffsets + 8*i)
		control, info := v.uint64(offset+k.perCPU.control), offset+k.perCPU.ownInfo
		if registered := v.uint64(offset+k.perCPU.info) == info; !registered && control == 0 {
			continue // it has never been online
		} else if !registered || control == 0 {
			v.fail("its CPU %d is only partly set up", i)
		}
		c := vcpu{ID: v.uint32(offset + k.perCPU.id), Info: v.physical(info), Control: pageAt(v, control), RunstateArea: offset + k.perCPU.runstate}
		for word := range c.Runstate {
			c.Runstate[word] = v.physical(c.RunstateArea + 8*uint64(word))
		}
		for word := range c.OldRunstate {
			c.OldRunstate[word] = v.physical(offset + k.perCPU.oldRunstate + 8*uint64(word))
		}
		if _, twice := d.perCPU[c.ID]; twice || c.ID >= mostVCPUs || i == 0 && c.ID != 0 {
			v.fail("its CPU %d claims to be vCPU %d", i, c.ID)
		}
		if v.err != nil {
			return
		}
		d.VCPUs, d.perCPU[c.ID] = append(d.VCPUs, c), offset
	}
}

// describeWatches follows the kernel's list of xenstore watches. Each frontend with a driver has one, on its backend's state.
func (k *kernel) describeWatches(v *virtual, d *description) {
	for link := v.uint64(k.watches); link != k.watches && v.err == nil; link = v.uint64(link) {
		if len(d.Watches) == mostWatches {
			v.fail("it has more than %d xenstore watches", mostWatches)
		}
		address := link - k.watch.list
		path := v.uint64(address + k.watch.path)
		w := watch{Path: v.string(path, mostPathBytes), Token: fmt.Sprintf("%X", address)}
		if !utf8.ValidString(w.Path) {
			v.fail("the path of one of its xenstore watches is not text")
		}
		if v.uint64(address+k.watch.callback) == v.uint64(k.backendChanged) {
			w.Path = k.describeFrontend(v, d, address-k.device.watch, path)
		}
		d.Watches = append(d.Watches, w)
	}
}

// describeFrontend adds a device, and returns the path that its watch will have in the twin.
func (k *kernel) describeFrontend(v *virtual, d *description, xenbusDevice, watchPath uint64) string {
	name, _ := strings.CutPrefix(v.string(v.uint64(xenbusDevice+k.device.name), mostPathBytes), "device/")
	backendPath := v.uint64(xenbusDevice + k.device.backend)
	found := device{Name: name, BackendPath: v.physical(backendPath), WatchPath: v.physical(watchPath)}
	_, twice := d.frontends[name]
	switch backend := v.string(backendPath, mostPathBytes); {
	case !found.valid():
		v.fail("it has the device %.40q, and only vif, vbd and vkbd are supported", name)
	case twice || v.string(watchPath, mostPathBytes) != backend+"/state" || len(backend) < len(found.copyPath()),
		!withinPage(backendPath, len(backend)+1) || !withinPage(watchPath, len(backend+"/state")+1):
		v.fail("its kernel's record of the device %s is not as its tables say", name)
	}
	d.Devices, d.frontends[name] = append(d.Devices, found), xenbusDevice
	return found.copyPath() + "/state"
}

func withinPage(address uint64, size int) bool {
	return address%state.PageBytes+uint64(size) <= state.PageBytes
}

// callbackVector is the type of HVM_PARAM_CALLBACK_IRQ that injects a vector on each vCPU, in its highest byte.
const callbackVector = 2

// checkPorts fails if the twin could not bind the guest's event channels, or would deliver them in another way.
func (s *setup) checkPorts() error {
	if !s.Upcall && s.Callback>>56 != callbackVector {
		return fmt.Errorf("it gets its events through an emulated interrupt line")
	}
	for _, p := range s.Ports {
		switch {
		case int(p.Number) >= len(s.EventArray)*eventsPerPage:
			return fmt.Errorf("its event channel %d has no word in its event array", p.Number)
		case p.Kind == hypercall.PortPIRQ && !s.hasPIRQ(p.Source):
			return fmt.Errorf("its event channel %d is bound to an interrupt that is not an emulated line", p.Number)
		case (p.Kind == hypercall.PortUnbound || p.Kind == hypercall.PortInterdomain) && p.Source != 0:
			return fmt.Errorf("its event channel %d leads to domain %d", p.Number, p.Source)
		}
	}
	return nil
}
