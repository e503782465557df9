package dom0

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
)

// writer is the record of a domain that may write to shared disks.
type writer struct {
	Format int              `json:"format"`
	Domain hypercall.Domain `json:"domain"`
	UUID   string           `json:"uuid"` // in hexadecimal; Xen reuses the numbers of domains
	Paths  []string         `json:"paths"`
}

const (
	writerFormat = 1
	writerSuffix = ".writer"
)

func parseWriter(record []byte) (w writer, err error) {
	if err = json.Unmarshal(record, &w); err == nil && (w.Format != writerFormat || w.Domain == 0) {
		err = fmt.Errorf("this release does not understand %q", record)
	}
	return w, err
}

// TrackWriter implements hypervisor.SharedStorage.
func (h *Dom0) TrackWriter(guest string, d hypervisor.Domain, paths []string) error {
	own, is := d.(*domain)
	if !is {
		return fmt.Errorf("%s is not a domain of this host", guest)
	}
	info, err := h.xen.Info(own.number)
	if err != nil {
		return err
	}
	record, err := json.Marshal(writer{writerFormat, own.number, fmt.Sprintf("%x", info.UUID), paths})
	if err != nil {
		return err
	}
	return h.records.store(guest+writerSuffix, record)
}

// UntrackWriter implements hypervisor.SharedStorage.
func (h *Dom0) UntrackWriter(guest string) error {
	return unlessMissing(os.Remove(h.records.path(guest + writerSuffix)))
}

// Writers implements hypervisor.SharedStorage.
func (h *Dom0) Writers() (guests []string, err error) {
	files, err := os.ReadDir(string(h.records))
	for _, f := range files {
		if guest, is := strings.CutSuffix(f.Name(), writerSuffix); is {
			guests = append(guests, guest)
		}
	}
	return guests, unlessMissing(err)
}

// Fence implements hypervisor.SharedStorage. The toolstack reports a domain as destroyed even if the storage has not answered its
// requests. But blkback and QEMU keep the domain's memory mapped until it has, and so long Xen lists the domain as dying.
func (h *Dom0) Fence(ctx context.Context, guest string) error {
	record, err := h.records.load(guest + writerSuffix)
	if err != nil || record == nil {
		return err
	}
	w, err := parseWriter(record)
	if err != nil {
		return fmt.Errorf("%s: %w", h.records.path(guest+writerSuffix), err)
	}
	switch info, err := h.xen.Info(w.Domain); {
	case errors.Is(err, hypercall.ErrNoDomain):
	case err != nil:
		return err
	case fmt.Sprintf("%x", info.UUID) != w.UUID:
	case info.Dying:
		return hypervisor.ErrInFlight
	default:
		return errors.Join(hypervisor.ErrInFlight, h.destroy(ctx, w.Domain))
	}
	for _, path := range w.Paths { // a loop device or QEMU may have left dirty pages
		if err := h.InvalidateDisk(path); err != nil && !diskGone(err) {
			return err
		}
	}
	return h.UntrackWriter(guest)
}

// diskGone reports whether an error means that a disk has disappeared from this host, and its cache with it.
func diskGone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENXIO) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ESTALE)
}
