package dom0

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/redirect"
)

// devices is where libxl keeps its own record of a domain's devices. Unlike the frontends' folders, the guest cannot write to it.
func (d *domain) devices() string { return fmt.Sprintf("/libxl/%d/device", d.number) }

// optional reads a node of xenstore that may be missing.
func (d *domain) optional(path string) (string, error) {
	value, err := d.host.store.Read(path)
	if errors.Is(err, xenstore.ErrMissing) {
		return "", nil
	}
	return value, err
}

// nodeStore is the part of xenstore that a nodeReader uses.
type nodeStore interface {
	Read(path string) (string, error)
	List(path string) ([]string, error)
}

// nodeReader reads many nodes of xenstore, and keeps the first error. A missing node is empty.
type nodeReader struct {
	store nodeStore
	err   error
}

func (r *nodeReader) note(err error) {
	if r.err == nil && !errors.Is(err, xenstore.ErrMissing) {
		r.err = err
	}
}

func (r *nodeReader) read(path string) string {
	value, err := r.store.Read(path)
	r.note(err)
	return value
}

// list returns the names in a folder of numbered things, in the order of their numbers.
func (r *nodeReader) list(path string) []string {
	names, err := r.store.List(path)
	r.note(err)
	slices.SortFunc(names, func(a, b string) int { return number(a) - number(b) })
	return names
}

// inDriverDomain reports whether the backend of the device in a folder is elsewhere than in dom0.
func (r *nodeReader) inDriverDomain(device string) bool {
	backend := r.read(device + "/backend")
	return backend != "" && !strings.HasPrefix(backend, "/local/domain/0/")
}

// recordedNIC is a NIC as libxl has created it.
type recordedNIC struct {
	number string
	mac    net.HardwareAddr
}

// readNICs returns a domain's NICs from libxl's record. The frontends' folders belong to the guest, which could put any text into
// its own configuration through them, or hide a NIC from the plug.
func readNICs(store nodeStore, id int) (nics []recordedNIC, err error) {
	r, folder := nodeReader{store: store}, fmt.Sprintf("/libxl/%d/device/vif", id)
	for _, n := range r.list(folder) {
		mac, invalid := net.ParseMAC(r.read(folder + "/" + n + "/mac"))
		if invalid != nil {
			r.note(fmt.Errorf("xenstore %s/%s has no valid MAC address", folder, n))
		}
		nics = append(nics, recordedNIC{n, mac})
	}
	return nics, r.err
}

// hardware reads what the domain has now.
func (d *domain) hardware() (*hypervisor.Hardware, error) {
	// libvirt uses libxl too, and attaches its own definition to each domain.
	if found, _ := filepath.Glob(fmt.Sprintf("/var/lib/xen/userdata-d.%d.*.libvirt-xml", d.number)); len(found) > 0 {
		return &hypervisor.Hardware{Manager: "libvirt"}, nil
	}
	h, err := readHardware(d.host.store, int(d.number))
	for i := range h.NICs {
		if err == nil && h.NICs[i].Unsupported == "" {
			err = d.inspectPort(&h.NICs[i])
		}
	}
	return h, err
}

// readHardware returns what libxl has written to xenstore about a domain: see xenstore-paths in Xen's documentation.
func readHardware(store nodeStore, id int) (*hypervisor.Hardware, error) {
	r := nodeReader{store: store}
	home, libxl := fmt.Sprintf("/local/domain/%d", id), fmt.Sprintf("/libxl/%d", id)
	h := &hypervisor.Hardware{Type: r.read(libxl + "/type")}
	if h.Type == "" {
		return &hypervisor.Hardware{Manager: "XAPI or another toolstack"}, r.err
	}
	h.MaxMemoryMiB = uint64(number(r.read(home+"/memory/static-max"))) >> 10
	for _, cpu := range r.list(home + "/cpu") {
		if h.MaxVCPUs++; r.read(home+"/cpu/"+cpu+"/availability") == "online" {
			h.VCPUs++
		}
	}
	h.StubDomain = number(r.read(home+"/image/device-model-domid")) != 0
	h.Passthrough = number(r.read(fmt.Sprintf("/local/domain/0/backend/pci/%d/0/num_devs", id))) > 0
	for _, n := range r.list(libxl + "/device/vbd") {
		h.Disks = append(h.Disks, r.disk(libxl+"/device/vbd/"+n))
	}
	for _, n := range r.list(libxl + "/device/vif") {
		nic := hypervisor.AttachedNIC{ID: number(n), Bridge: r.read(libxl + "/device/vif/" + n + "/bridge")}
		if r.inDriverDomain(libxl + "/device/vif/" + n) {
			nic.Unsupported = xlcfg.InDriverDomain
		}
		h.NICs = append(h.NICs, nic)
	}
	return h, r.err
}

func (r *nodeReader) disk(folder string) hypervisor.AttachedDisk {
	d := hypervisor.AttachedDisk{
		Name: r.read(folder + "/dev"), Target: r.read(folder + "/params"), Format: "raw",
		CD: r.read(folder+"/device-type") == "cdrom", ReadOnly: r.read(folder+"/mode") == "r", DriverDomain: r.inDriverDomain(folder),
	}
	if format, target, found := strings.Cut(d.Target, ":"); found && r.read(folder+"/type") != "phy" {
		if d.Target = target; format != "aio" { // libxl's word for raw
			d.Format = format
		}
	}
	return d
}

// inspectPort adds how the kernel has a NIC connected, which is up to its hotplug script.
func (d *domain) inspectPort(nic *hypervisor.AttachedNIC) error {
	names, err := d.nicNames(strconv.Itoa(nic.ID))
	if err != nil {
		return err
	}
	bridge, vlans, err := redirect.Home(names[0])
	if err != nil {
		return err
	}
	if bridge != nil && !netdev.IsLinuxBridge(bridge) {
		if is, err := inspectSwitchPort(nic, names[0]); is || err != nil {
			return err
		}
	}
	if nic.Unsupported = notLinuxBridge(bridge); nic.Unsupported != "" {
		return nil
	}
	name := bridge.Attrs().Name
	if name != actualBridge(nic.Bridge, networkDevices) {
		nic.Bridge = name
	}
	nic.DefaultBridge = name == actualBridge(xlcfg.NIC{}.WithDefaults(hostSettings()).Bridge, networkDevices)
	nic.VLAN, nic.DefaultVLAN = vlans.String(), slices.Equal(vlans, netdev.DefaultVLANs(bridge))
	if !nic.DefaultVLAN && !vlans.Expressible() {
		nic.Unsupported = "has a bridge port without an untagged PVID, which vlan= cannot describe. Give the port one"
	}
	return nil
}
