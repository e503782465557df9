// Package dom0 drives Xen for the daemon: domains are made by Xen's own toolstack, so that a protected guest is an ordinary one.
//
// What the daemon has to know of a domain in its next life stands in xenstore below /holdfast. That lives exactly as long as the
// domains do.
package dom0

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/gueststate/transparent"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/toolstack"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/mirroring"
	"holdfast/xen/network/redirect"
	"holdfast/xen/network/tunnel"
)

// Dom0 is this host's Xen.
type Dom0 struct {
	// KeepAcks makes the guests' NICs ignore ThinAcks. Set it before the first use.
	KeepAcks bool

	xen    *hypercall.Xen
	store  *xenstore.Store
	tools  toolstack.Toolstack
	links  *redirect.Links
	owners nicOwners
	folder string
	model  deviceModel
	// carried are the tunnels that Drop may find. It is called in each failover, where a search for all possible ones would hold up the guest.
	carried   map[uint32]bool
	wireGuard tunnel.Host

	watchdog *hypercall.Xen // a handle of its own, so that a renewal waits for no other hypercall
	records  bootRecords
	backends *transparent.Follower
	xlWorked time.Time // see CheckToolstack
	patience int       // see BePatient
}

// Open finds Xen. folder is where configurations are put for the toolstack.
func Open(folder string) (*Dom0, error) {
	x, err := hypercall.Open()
	if err != nil {
		return nil, blameKernel(err, runningKernel())
	}
	store, err := xenstore.Open()
	if err != nil {
		return nil, errors.Join(err, x.Close())
	}
	carried, err := redirect.Carried()
	if err := errors.Join(err, mirroring.Sweep()); err != nil { // both are about what an earlier life of the daemon left
		return nil, errors.Join(err, store.Close(), x.Close())
	}
	h := &Dom0{xen: x, store: store, tools: toolstack.XL{Store: store}, folder: folder, carried: carried}
	if h.records, err = openBootRecords(folder); err == nil {
		h.watchdog, err = hypercall.Open()
	}
	if err == nil {
		h.backends, err = transparent.Follow(store, func(err error) { slog.Warn("a guest may miss a change of its backend", "error", err) })
	}
	if err != nil {
		return nil, errors.Join(err, store.Close(), x.Close())
	}
	h.links = watchLinks(folder)
	return h, nil
}

// BePatient multiplies the time that QEMU has for a command, and that xenstored has in a checkpoint. It must follow Open at once.
func (h *Dom0) BePatient(times int) {
	h.patience = times
	devicemodel.BePatient(times)
}

// Close lets go of everything.
func (h *Dom0) Close() error {
	h.links.Close()
	return errors.Join(h.wireGuard.Close(), h.backends.Close(), h.store.Close(), h.xen.Close(), h.watchdog.Close())
}

// Create has the toolstack make a domain.
func (h *Dom0) Create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (hypervisor.Domain, error) {
	d, err := h.create(ctx, definition, remember)
	if err != nil && lacksLeanE1000(qemuLogs, definition) {
		slog.Warn("this host's QEMU has no lean e1000, so the guest gets its default one", "vm", definition.Name)
		definition.Config = xlcfg.WithoutLeanE1000(definition.Config)
		return h.create(ctx, definition, remember)
	}
	return d, err
}

func (h *Dom0) create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (hypervisor.Domain, error) {
	config, err := prepareDisconnected(definition.Config)
	if err != nil {
		return nil, err
	}
	if config, err = withMonitors(definition.Name, config); err != nil {
		return nil, err
	}
	create := h.tools.Create
	if remember.Role == hypervisor.Standby {
		if config, err = twinConfig(config); err != nil {
			return nil, err
		}
		create = h.createTwin
	}
	file := filepath.Join(h.folder, definition.Name+".cfg")
	// xl keeps a copy.
	defer os.Remove(file)
	if err := os.WriteFile(file, []byte(config+"\n"), 0o600); err != nil { // xl rejects a comment that no line feed ends
		return nil, err
	}
	old, found, err := h.tools.Find(definition.Name)
	if err == nil && found {
		err = h.destroy(ctx, old)
	}
	if err != nil {
		return nil, err
	}
	if err := storeMemory(h.store, definition.Name, remember); err != nil {
		return nil, err
	}
	number, err := create(ctx, definition.Name, file)
	d := &domain{h, number, definition.Name}
	if err == nil {
		err = d.joinVLANs(definition)
	}
	if err != nil {
		return nil, errors.Join(err, h.clear(definition.Name))
	}
	return d, nil
}

// clearTime is how long the toolstack may take to end a domain that it did not finish.
const clearTime = time.Minute

// clear ends what a toolstack left that was stopped in the midst.
func (h *Dom0) clear(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), clearTime)
	defer cancel()
	d, found, err := h.tools.Find(name)
	if err != nil || !found {
		return err
	}
	return h.destroy(ctx, d)
}

// destroy ends a domain. If an earlier attempt was ended in the midst, the toolstack knows the name of one that is gone, and cannot end it.
func (h *Dom0) destroy(ctx context.Context, d hypercall.Domain) error {
	err := h.tools.Destroy(ctx, d)
	if err == nil {
		return nil
	}
	if _, gone := h.xen.Info(d); !errors.Is(gone, hypercall.ErrNoDomain) {
		return err
	}
	return h.store.Remove(fmt.Sprintf("/local/domain/%d", d))
}

// Find returns a domain by its name.
func (h *Dom0) Find(name string) (hypervisor.Domain, error) {
	number, found, err := h.tools.Find(name)
	if err != nil || !found {
		return nil, err
	}
	return &domain{h, number, name}, nil
}

// memories is where xenstore keeps what is remembered: a name for each VM's number, and what it is.
const memories = "/holdfast"

func storeMemory(store *xenstore.Store, name string, m hypervisor.Memory) error {
	return store.Write(fmt.Sprintf("%s/%d", memories, m.VM), fmt.Sprintf("%s %d %s", m.Role, uint64(m.Gen), name))
}

// Remembered returns what an earlier life of the daemon left.
func (h *Dom0) Remembered() ([]hypervisor.Remembered, error) {
	numbers, err := h.store.List(memories)
	if err != nil {
		return nil, err
	}
	var all []hypervisor.Remembered
	for _, number := range numbers {
		text, err := h.store.Read(memories + "/" + number)
		if err != nil {
			return nil, err
		}
		vm, err := strconv.ParseUint(number, 10, 16)
		fields := strings.SplitN(text, " ", 3)
		if err != nil || len(fields) != 3 {
			return nil, fmt.Errorf("xenstore %s/%s has %q, which no daemon wrote", memories, number, text)
		}
		gen, err := strconv.ParseUint(fields[1], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("xenstore %s/%s: %w", memories, number, err)
		}
		found, err := h.Find(fields[2])
		if err != nil {
			return nil, err
		}
		if found != nil {
			m := hypervisor.Memory{VM: model.VMID(vm), Role: hypervisor.Role(fields[0]), Gen: model.Gen(gen)}
			all = append(all, hypervisor.Remembered{Memory: m, Name: fields[2], Domain: found})
		}
	}
	return all, nil
}

// Watch has call told when some domain stopped or is gone.
func (h *Dom0) Watch(call func()) error {
	_, err := h.store.Watch(xenstore.DomainReleased, func(string) { go call() }) // the store must not wait for the daemon
	return err
}
