package transparent

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
)

// A frontend remembers the xenstore path of its backend, which has the number of the guest's domain in it. The twin has another number, and
// the new path may not fit where the kernel keeps the old one. So the guest gets a shorter path, below its own home, at which dom0 keeps a
// copy of the backend's nodes. Through that it learns that a disk has grown, or that a device is closing.
const (
	backends = "/local/domain/0/backend"
	copies   = "holdfast"
)

// copyPath is relative to the guest's home.
func (d *device) copyPath() string { return copies + "/" + d.Name }

// copiedNodes are all that a connected frontend reads of its backend. It watches the state, so that is written last, and after any change.
var copiedNodes = map[string][]string{
	"vbd":  {"sectors", "state"},
	"vif":  {"feature-sg", "feature-ipv6-csum-offload", "feature-gso-tcpv4", "feature-gso-tcpv6", "state"},
	"vkbd": {"state"},
}

// copyBackend brings the copy up to date.
func (d *device) copyBackend(store Store, domain hypercall.Domain) error {
	from, to, changed := d.backend(domain)+"/", home(domain)+"/"+d.copyPath(), false
	for _, node := range copiedNodes[d.kind()] {
		value, err := store.Read(from + node)
		switch missing := errors.Is(err, xenstore.ErrMissing); {
		case missing && node == "state":
			return store.Remove(to)
		case missing:
			continue
		case err != nil:
			return err
		}
		if had, err := store.Read(to + "/" + node); changed || err != nil || had != value {
			if err := store.Write(to+"/"+node, value); err != nil {
				return err
			}
			changed = true
		}
	}
	return nil
}

// Follower keeps the copies of backends up to date, for all guests on a host that have resumed from a transparent checkpoint.
type Follower struct {
	store   Store
	failed  func(error)
	unwatch func() error
	workers sync.WaitGroup

	mu      sync.Mutex
	changed map[string]bool // numbers of domains; the empty one stands for all
	working bool
	closed  bool
}

// Follow begins with what has changed while nobody followed. failed is told of errors, from another goroutine.
func Follow(store Store, failed func(error)) (f *Follower, err error) {
	f = &Follower{store: store, failed: failed, changed: map[string]bool{}}
	f.unwatch, err = store.Watch(backends, f.notice)
	return f, err
}

// Close returns when the Follower has stopped.
func (f *Follower) Close() error {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.workers.Wait()
	return f.unwatch()
}

// notice must not wait for the store.
func (f *Follower) notice(path string) {
	parts := strings.Split(strings.TrimPrefix(path, backends), "/") // empty, kind, domain, device, node
	if len(parts) > 4 && !slices.Contains(copiedNodes[parts[1]], parts[4]) {
		return
	}
	domain := "" // all of them
	if len(parts) > 2 {
		domain = parts[2]
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.changed[domain] = true; !f.working && !f.closed {
		f.working = true
		f.workers.Go(f.work)
	}
}

func (f *Follower) work() {
	for {
		f.mu.Lock()
		changed := f.changed
		f.changed, f.working = map[string]bool{}, len(changed) > 0 && !f.closed
		working := f.working
		f.mu.Unlock()
		if !working {
			return
		}
		for domain := range changed {
			if err := f.update(domain); err != nil {
				f.failed(err)
			}
		}
	}
}

func (f *Follower) update(domain string) (err error) {
	domains := []string{domain}
	if domain == "" {
		domains, err = f.store.List("/local/domain")
	}
	for _, name := range domains {
		if number, notNumber := strconv.ParseUint(name, 10, 16); notNumber == nil {
			err = errors.Join(err, f.updateDomain(hypercall.Domain(number)))
		}
	}
	return err
}

func (f *Follower) updateDomain(domain hypercall.Domain) error {
	kinds, err := f.store.List(home(domain) + "/" + copies)
	for _, kind := range kinds {
		ids, listErr := f.store.List(home(domain) + "/" + copies + "/" + kind)
		for _, id := range ids {
			if d := (device{Name: kind + "/" + id}); d.valid() {
				err = errors.Join(err, d.copyBackend(f.store, domain))
			}
		}
		err = errors.Join(err, listErr)
	}
	return err
}
