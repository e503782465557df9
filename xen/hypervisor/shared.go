package hypervisor

import (
	"context"
	"errors"
	"time"
)

// SharedDisks are the disks of a guest on storage that both of its hosts reach. The guest uses them directly.
type SharedDisks struct {
	Disks []SharedDisk `json:"disks"`
}

// SharedDisk is one of them.
type SharedDisk struct {
	// Name is what the guest's configuration calls it, such as xvda.
	Name string `json:"name"`
	// Path is its device or file on both hosts.
	Path     string `json:"path"`
	Size     int64  `json:"size"` // in bytes, when the guest was protected
	ReadOnly bool   `json:"readOnly,omitempty"`
	// ID is the DiskIdentity.ID that Path must have before the guest boots; empty: any.
	ID string `json:"id,omitempty"`
	// Backing is the same for DiskIdentity.Backing. The host that runs the guest keeps it up to date.
	Backing string `json:"backing,omitempty"`
}

// DiskIdentity is what a host sees at the path of a disk.
type DiskIdentity struct {
	Size int64 `json:"size"`
	// ID stays the same for the life of the disk, such as the UUID of a logical volume. A clone may have it too. Empty: it has none.
	ID string `json:"id,omitempty"`
	// Backing names the storage that the disk is on now, such as the WWIDs of LUNs. Two hosts that report the same ID and Backing see
	// the same disk. Empty: the storage has no such names.
	Backing string `json:"backing,omitempty"`
	// Movable means that the disk can get another Backing while a guest uses it, as a logical volume can.
	Movable bool `json:"movable,omitempty"`
	// Local means that no other host can reach it.
	Local bool `json:"local,omitempty"`
	// ReadOnly means that this host cannot write to it.
	ReadOnly bool `json:"readOnly,omitempty"`
	// Activated is a logical volume inside the disk that this host itself has activated, if there is one.
	Activated string `json:"activated,omitempty"`
}

// SharedStorage is a Hypervisor whose guests can use shared disks. All of its methods may block for as long as the storage does.
type SharedStorage interface {
	// IdentifyDisk returns what is at a path.
	IdentifyDisk(path string) (DiskIdentity, error)
	// ProbeDisk reads from a disk, past the host's cache.
	ProbeDisk(path string) error
	// InvalidateDisk drops what the host has cached of a disk, to which another host may have written since.
	InvalidateDisk(path string) error

	// TrackWriter records that the domain of a guest may write to some disks. The record lasts until Fence or UntrackWriter removes it,
	// or the host boots.
	TrackWriter(guest string, d Domain, paths []string) error
	UntrackWriter(guest string) error
	// Writers returns the guests that have such a record.
	Writers() ([]string, error)
	// Fence destroys the recorded domain of a guest if it still exists. It returns nil if none of its writes can reach the storage any
	// more, or there is no record, and ErrInFlight while one can.
	Fence(ctx context.Context, guest string) error
}

// ErrInFlight is returned while the requests of a destroyed domain have not ended.
var ErrInFlight = errors.New("its disk requests have not completed")

// WatchdogTimers is how many timers a Watchdog has. Their numbers begin at 1.
const WatchdogTimers = 2

// Watchdog is a Hypervisor that resets the host when one of its timers expires. No method waits for a device or another process.
type Watchdog interface {
	// AllocateTimer starts a timer that nobody uses, and returns its number. ErrNoTimer is returned if there is none.
	AllocateTimer(seconds uint32) (timer int, err error)
	// SetTimer restarts an allocated timer. With 0 seconds it stops the timer and frees it.
	SetTimer(timer int, seconds uint32) error
	// CrashKernelLoaded reports whether an expired timer would start a crash kernel instead of resetting the host.
	CrashKernelLoaded() (bool, error)
	// HangTimeout returns after what time the host is reset if a CPU hangs, on which no timer could expire any more; 0: never.
	HangTimeout() (time.Duration, error)
	// StoreTimers atomically replaces a record that lasts as long as the timers do: over a restart of the daemon, and until the host
	// boots. LoadTimers returns it, or nothing.
	StoreTimers(record []byte) error
	LoadTimers() ([]byte, error)
}

// ErrNoTimer is returned when all timers of a Watchdog are in use.
var ErrNoTimer = errors.New("no watchdog timer is free")

// SharedReport says whether a member is fit for a guest on shared storage. The daemon makes it, not the hypervisor.
type SharedReport struct {
	// TooSlow is empty unless the member detects failures too slowly for the lease, and then says so.
	TooSlow string `json:"tooSlow,omitempty"`
	// Unfit is why the member could not run the guest, or empty.
	Unfit string `json:"unfit,omitempty"`
	// Runs means that it has a domain with the guest's name.
	Runs bool `json:"runs,omitempty"`
	// Disks are what it has at the paths of the guest's disks, unless it is unfit.
	Disks []DiskIdentity `json:"disks,omitempty"`
}
