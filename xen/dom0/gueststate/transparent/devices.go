package transparent

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
)

// connected is XenbusStateConnected.
const connected = "4"

var (
	deviceName = regexp.MustCompile(`^(vif|vbd|vkbd)/[0-9]{1,10}$`)
	nodeName   = regexp.MustCompile(`^(queue-[0-9]{1,3}/)?[-a-zA-Z0-9_]{1,64}$`)
	// hostNodes are those of a frontend that the twin's own toolstack has set, and its state.
	hostNodes = []string{"backend", "backend-id", "state"}
)

// mostNodes bounds a frontend's directory. 16 queues of 16 ring pages each need 300.
const mostNodes = 1000

func (d *device) valid() bool {
	for node := range d.Nodes {
		if !nodeName.MatchString(node) || slices.Contains(hostNodes, node) {
			return false
		}
	}
	return deviceName.MatchString(d.Name)
}

func (d *device) kind() string {
	kind, _, _ := strings.Cut(d.Name, "/")
	return kind
}

func home(domain hypercall.Domain) string { return fmt.Sprintf("/local/domain/%d", domain) }

func (d *device) frontend(domain hypercall.Domain) string { return home(domain) + "/device/" + d.Name }

// backend is where the toolstack puts a backend that runs in dom0's kernel, or that of a keyboard.
func (d *device) backend(domain hypercall.Domain) string {
	kind, id, _ := strings.Cut(d.Name, "/")
	return fmt.Sprintf("%s/%s/%d/%s", backends, kind, domain, id)
}

// listDevices returns the names of all of a domain's frontends, with or without a driver.
func listDevices(store Store, domain hypercall.Domain) (names []string, err error) {
	kinds, err := store.List(home(domain) + "/device")
	for _, kind := range kinds {
		ids, listErr := store.List(home(domain) + "/device/" + kind)
		for _, id := range ids {
			if _, notNumber := strconv.Atoi(id); notNumber == nil { // device/suspend/event-channel is no device
				names = append(names, kind+"/"+id)
			}
		}
		err = errors.Join(err, listErr)
	}
	slices.Sort(names)
	return names, err
}

// readNodes fills in d.Nodes, on the primary.
func (d *device) readNodes(store Store, domain hypercall.Domain) error {
	d.Nodes = map[string]string{}
	if err := d.readDirectory(store, d.frontend(domain), ""); err != nil {
		return err
	}
	switch {
	case d.Nodes["state"] != connected:
		return fmt.Errorf("%w: its device %s was not connected", ErrBusy, d.Name)
	case d.Nodes["backend"] != d.backend(domain):
		return fmt.Errorf("the backend of its device %s is not in dom0's kernel", d.Name)
	case d.kind() == "vbd" && d.Nodes["protocol"] != "x86_64-abi":
		return fmt.Errorf("its device %s does not use the 64-bit block protocol", d.Name)
	}
	for _, node := range hostNodes {
		delete(d.Nodes, node)
	}
	if !d.valid() {
		return fmt.Errorf("its device %s has unexpected nodes in xenstore", d.Name)
	}
	return nil
}

func (d *device) readDirectory(store Store, frontend, queue string) error {
	names, err := store.List(strings.TrimSuffix(frontend+"/"+queue, "/"))
	if err != nil {
		return err
	}
	if len(d.Nodes)+len(names) > mostNodes {
		return fmt.Errorf("its device %s has more than %d nodes in xenstore", d.Name, mostNodes)
	}
	for _, name := range names {
		if queue == "" && strings.HasPrefix(name, "queue-") {
			err = d.readDirectory(store, frontend, name+"/")
		} else {
			d.Nodes[queue+name], err = store.Read(frontend + "/" + queue + name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// backendLimits pairs a number that the frontend has chosen with the backend's node that bounds it.
var backendLimits = [][2]string{{"multi-queue-num-queues", "multi-queue-max-queues"}, {"ring-page-order", "max-ring-page-order"}}

// checkBackend fails if the twin's backend would refuse what the guest has negotiated with that of the primary.
func (d *device) checkBackend(store Store, domain hypercall.Domain) error {
	if backend, err := store.Read(d.frontend(domain) + "/backend"); err != nil || backend != d.backend(domain) {
		return fmt.Errorf("it has no device %s like the guest's", d.Name)
	}
	for _, limit := range backendLimits {
		chosen, err := strconv.Atoi(d.Nodes[limit[0]])
		if err != nil {
			continue
		}
		text, err := store.Read(d.backend(domain) + "/" + limit[1])
		if err != nil && !errors.Is(err, xenstore.ErrMissing) {
			return err
		}
		if most, _ := strconv.Atoi(text); chosen > most {
			return fmt.Errorf("the guest's device %s has %s %d, and this host's backend allows %d", d.Name, limit[0], chosen, most)
		}
	}
	return nil
}

// connect writes the frontend's nodes as the guest once did. The backend then maps the rings, and continues behind their last response.
func (d *device) connect(store Store, domain hypercall.Domain) error {
	var writes errgroup.Group // all at once, so that xenstored takes them in one turn
	for node, value := range d.Nodes {
		writes.Go(func() error { return store.Write(d.frontend(domain)+"/"+node, value) })
	}
	if err := writes.Wait(); err != nil {
		return err
	}
	return store.Write(d.frontend(domain)+"/state", connected)
}

// connectTime is how long a backend may take. It usually takes milliseconds.
const connectTime = 30 * time.Second

// awaitBackend returns when the backend is connected.
func (d *device) awaitBackend(store Store, domain hypercall.Domain) (err error) {
	path, changed, timeout := d.backend(domain)+"/state", make(chan struct{}, 1), time.After(connectTime)
	end, err := store.Watch(path, func(string) {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, end()) }()
	for now := ""; now != connected; {
		select {
		case <-changed:
		case <-timeout:
			return fmt.Errorf("the backend of its device %s does not connect: its state is %q", d.Name, now)
		}
		if now, err = store.Read(path); err != nil {
			return err
		}
		if now > connected {
			return fmt.Errorf("the backend of its device %s has refused to connect: see dom0's kernel log", d.Name)
		}
	}
	return nil
}

// redirect points the guest's driver at the copy of its backend's directory. describeFrontend has checked that the paths fit.
func (d *device) redirect(p *physical) {
	for address, path := range map[uint64]string{d.BackendPath: d.copyPath(), d.WatchPath: d.copyPath() + "/state"} {
		copy(p.bytes(address, len(path)+1), path+"\x00")
	}
}
