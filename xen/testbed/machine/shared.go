package machine

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// abortTime is how long a request of a destroyed guest still waits for storage that does not answer, before its host gives it up.
const abortTime = 500 * time.Millisecond

// sharedDisk is a VM's disk on storage that all machines reach. It cannot stop a second writer, but it notices one.
type sharedDisk struct {
	data   []byte
	holder *Machine          // that has started the VM last
	stale  map[*Machine]bool // another machine has written since this one dropped its cache
}

// storagePath is a machine's side of all shared storage.
type storagePath struct {
	cut      map[string]bool // by the name of the storage
	inFlight map[*vm]int     // requests that have not ended
	writers  map[string]*domain
	boot     int
	foreign  bool // its paths lead to other disks
	alter    func(*hypervisor.DiskIdentity)
}

func sharedPath(name string) string { return "/dev/shared/" + name }

// diskSize has a sector more than the guest overwrites within seconds. In that one, damage stays until a scrub finds it.
func (v *vm) diskSize() int64 { return int64(v.config.Sectors+1) * sectorSize }

// CutStorage cuts the host's path to a shared storage, or restores it. Nobody is told: requests wait.
func (m *Machine) CutStorage(storage string, cut bool) {
	m.change(func() { m.path.cut[storage] = cut })
}

// MixUpDisks makes the paths of shared disks on this host lead to other disks of the same size, or ends that.
func (m *Machine) MixUpDisks(on bool) { m.change(func() { m.path.foreign = on }) }

// AlterDisks changes what this host reports of each shared disk from now on, or with nil ends that.
func (m *Machine) AlterDisks(alter func(*hypervisor.DiskIdentity)) {
	m.change(func() { m.path.alter = alter })
}

// takeSharedDisk checks, when a guest starts, that no other instance can still write, and that its host has nothing stale cached.
func (d *domain) takeSharedDisk() {
	s := d.vm.shared
	for _, m := range d.m.lan.machines {
		if other := m.domains[d.vm]; m != d.m && (other != nil && other.live() || m.path.inFlight[d.vm] > 0) {
			d.report("R2", "it starts while "+m.name+" can still write to the shared storage")
		}
	}
	if s.stale[d.m] {
		d.report("R5", "it starts with a page cache from before another host's writes")
	}
	s.holder = d.m
}

// serveSharedDisk does the guest's requests until it ends. No daemon is involved.
func (d *domain) serveSharedDisk() {
	for r := d.nextRequest(); r != nil; r = d.nextRequest() {
		d.accessSharedDisk(r)
		d.complete(r)
	}
}

// accessSharedDisk does one request. Once issued it outlives its domain, but not the power of its host.
func (d *domain) accessSharedDisk(r *request) {
	m, s := d.m, d.vm.shared
	m.lan.mu.Lock()
	defer m.lan.mu.Unlock()
	if !d.live() {
		return
	}
	inFlight, boot, aborted := m.path.inFlight, m.path.boot, false
	inFlight[d.vm]++
	defer func() { inFlight[d.vm]-- }()
	m.lan.mu.Unlock()
	time.Sleep(requestTime)
	m.lan.mu.Lock()
	reaches := func() bool { return m.alive() && !m.path.cut[d.vm.spec.Storage] }
	if !d.await(reaches) && !m.off {
		defer m.lan.after(abortTime, func() { aborted = true; m.changed.Broadcast() }).Stop()
	}
	for !reaches() && !aborted && m.path.boot == boot {
		m.changed.Wait()
	}
	if !reaches() || m.path.boot != boot {
		return
	}
	switch place := s.data[r.io.Sector*sectorSize:]; r.io.Op {
	case model.OpRead:
		copy(r.data, place)
	case model.OpWrite:
		if copy(place, r.data); s.holder != m {
			d.report("R2", "a write reaches the shared storage after "+s.holder.name+" has started the VM")
		}
		for _, other := range m.lan.machines {
			s.stale[other] = other != m
		}
	}
}

// resetPath drops the requests and records of a host that loses its power.
func (m *Machine) resetPath() {
	m.path.boot++
	m.path.inFlight, m.path.writers = map[*vm]int{}, map[string]*domain{}
}

var _ hypervisor.SharedStorage = host{}

// onDisk is a call about the shared disk at a path.
func (h host) onDisk(device string, do func(*vm) error) error {
	return h.p.call(func() error {
		v, err := h.p.m.lan.find(path.Base(device))
		if err != nil || v.shared == nil || device != sharedPath(v.spec.Name) {
			return fmt.Errorf("%s does not exist", device)
		}
		return do(v)
	})
}

func (h host) IdentifyDisk(device string) (id hypervisor.DiskIdentity, err error) {
	err = h.onDisk(device, func(v *vm) error {
		name := "naa." + v.spec.Name
		if h.p.m.path.foreign {
			name += "." + h.p.m.name
		}
		id = hypervisor.DiskIdentity{Size: v.diskSize(), ID: name, Backing: name}
		if alter := h.p.m.path.alter; alter != nil {
			alter(&id)
		}
		return nil
	})
	return id, err
}

func (h host) ProbeDisk(device string) error {
	return h.onDisk(device, func(v *vm) error { return h.p.await(func() bool { return !h.p.m.path.cut[v.spec.Storage] }) })
}

func (h host) InvalidateDisk(device string) error {
	return h.onDisk(device, func(v *vm) error {
		delete(v.shared.stale, h.p.m)
		return nil
	})
}

func (h host) TrackWriter(guest string, d hypervisor.Domain, _ []string) error {
	handle := d.(domainHandle)
	return handle.set(func() { h.p.m.path.writers[guest] = handle.d })
}

func (h host) UntrackWriter(guest string) error {
	return h.p.call(func() error {
		delete(h.p.m.path.writers, guest)
		return nil
	})
}

func (h host) Writers() ([]string, error) {
	return query(h.p, func() []string { return slices.Sorted(maps.Keys(h.p.m.path.writers)) })
}

func (h host) Fence(_ context.Context, guest string) error {
	return h.p.call(func() error {
		if d := h.p.m.path.writers[guest]; d != nil {
			if d.destroy(); h.p.m.path.inFlight[d.vm] > 0 {
				return hypervisor.ErrInFlight
			}
		}
		delete(h.p.m.path.writers, guest)
		return nil
	})
}
