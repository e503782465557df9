package ftbench

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"holdfast/xen/hypervisor/state"
)

// twin is a guest's memory on the secondary.
type twin struct {
	memory ram
	lossy  bool // after the first checkpoint it ignores changes to page 0, which the benchmark must notice

	mu      sync.Mutex
	applied sync.Cond
	version uint64 // of the last checkpoint
	wrong   error  // the first failed spot check
}

func newTwin(memory ram, lossy bool) *twin {
	t := &twin{memory: memory, lossy: lossy}
	t.applied.L = &t.mu
	return t
}

func (t *twin) Write(changes *state.Changes) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, f := range changes.Frames {
		if f != 0 || !t.lossy || t.version == 0 {
			changes.Apply(i, t.memory.page(int(f)))
		}
	}
	return nil
}

// Configure is called after the last Write of each checkpoint.
func (t *twin) Configure(machine *state.Machine) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.version = binary.LittleEndian.Uint64(machine.Context)
	if t.wrong == nil && spotChecksum(t.memory, t.version) != binary.LittleEndian.Uint32(machine.Context[8:]) {
		t.wrong = fmt.Errorf("the twin's memory differs from the guest's in the spot check of version %d", t.version)
	}
	t.applied.Broadcast()
	return nil
}

// verify waits until the twin has the version of a guest's digest, and compares all of its memory.
func (t *twin) verify(want digest) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.version < want.Version {
		t.applied.Wait()
	}
	if got := (digest{t.version, checksum(t.memory)}); got != want {
		return fmt.Errorf("the twin's memory differs from the guest's: it has %+v, the guest has %+v", got, want)
	}
	return t.wrong
}

func (t *twin) Load(*state.Machine) error {
	return errors.New("no failover is expected in the benchmark")
}
func (t *twin) Close() error { return nil }

func (*twin) MissingFeatures() ([]string, error) { return nil, nil }
func (*twin) ResumesTransparent() bool           { return false }
