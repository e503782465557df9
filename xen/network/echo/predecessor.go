package echo

import (
	"errors"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// WithdrawAll deletes the tickets of an owner's earlier Responders, whose processes must have stopped running.
//
// A process that was killed closes its files one by one, and can hang between two of them, as on a disk that does not respond. So its
// program may outlast the lock that keeps its successor from starting. The kernel lists the map for as long as a program uses it.
func WithdrawAll(owner string) error {
	for id := ebpf.MapID(0); ; {
		var err error
		id, err = ebpf.MapGetNextID(id)
		switch {
		case errors.Is(err, os.ErrNotExist), errors.Is(err, unix.ENOSYS):
			return nil
		case errors.Is(err, os.ErrPermission):
			return nil // NewResponder has refused an earlier process with these rights
		case err != nil:
			return fmt.Errorf("list the BPF maps: %w", err)
		}
		if err := emptyIfNamed(id, mapName(owner)); err != nil {
			return fmt.Errorf("BPF map %d: %w", id, err)
		}
	}
}

// checkListed fails if WithdrawAll could not open a map, which takes more rights than creating it.
func checkListed(m *ebpf.Map) error {
	info, err := m.Info()
	if err != nil {
		return err
	}
	id, _ := info.ID() // without one the lookup fails
	again, err := ebpf.NewMapFromID(id)
	if err != nil {
		return err
	}
	return again.Close()
}

func emptyIfNamed(id ebpf.MapID, name string) error {
	m, err := ebpf.NewMapFromID(id)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) { // it has just gone, or is another program's
		return nil
	}
	if err != nil {
		return err
	}
	defer m.Close()
	if info, err := m.Info(); err != nil || info.Name != name {
		return err
	}
	for {
		var question secret
		err := m.NextKey(nil, &question)
		if errors.Is(err, ebpf.ErrKeyNotExist) {
			return nil
		}
		if err == nil {
			err = m.Delete(&question)
		}
		if err != nil {
			return err
		}
	}
}
