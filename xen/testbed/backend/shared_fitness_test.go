package backend

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

func writeProtect(id *hypervisor.DiskIdentity) { id.ReadOnly = true }

// onLUN makes a disk a logical volume on some storage. A clone of that storage has the volume's UUID too.
func onLUN(name string) func(*hypervisor.DiskIdentity) {
	return func(id *hypervisor.DiskIdentity) { id.Backing, id.Movable = name, true }
}

func (p sharedPool) protect() {
	p.t.Helper()
	p.answer(p.protectRequest(), v1.DoResponse_DONE, "was added")
	p.awaitRedundant(true)
}

// awaitRedundant waits until all members agree.
func (p sharedPool) awaitRedundant(want bool) {
	p.t.Helper()
	p.until(func() bool {
		p.wait(time.Second)
		return !slices.ContainsFunc(p.members, func(m *member) bool { return p.status(m).Redundant != want })
	})
}

func TestUnfitStandbyDoesNotTakeOverASharedVM(t *testing.T) {
	for name, spoil := range map[string]func(*member){
		"a clone of the LUN": func(m *member) { m.machine.AlterDisks(onLUN("clone")) },
		"a read-only disk":   func(m *member) { m.machine.AlterDisks(writeProtect) },
		"no NMI watchdog":    func(m *member) { m.machine.SetHangTimeout(0) },
	} {
		t.Run(name, func(t *testing.T) {
			withSharedPool(t, func(t *testing.T, p sharedPool) {
				p.protect()
				spoil(p.a)
				p.awaitRedundant(false)
				p.b.freeze(true)
				p.wait(4 * leaseTime)
				require.False(t, p.a.machine.Guest("db").Serving)
			})
		})
	}
}

func TestStandbyMustFollowASharedVolumeThatHasMoved(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		p.protect()
		p.b.machine.AlterDisks(onLUN("new"))
		p.awaitRedundant(false)
		p.a.machine.AlterDisks(onLUN("new"))
		p.awaitRedundant(true)
		require.Equal(t, 1, p.lan.Counts("db").Boots)

		p.b.freeze(true)
		p.until(func() bool { return p.a.machine.Guest("db").Serving })
	})
}

// The guest keeps the file that it has open, so another one at its path is not its disk.
func TestReplacedSharedFileIsNotFollowed(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		p.protect()
		for _, m := range []*member{p.a, p.b} {
			m.machine.AlterDisks(func(id *hypervisor.DiskIdentity) { id.Backing = "another inode" })
		}
		p.wait(4 * leaseTime)
		require.False(t, p.status(p.a).Redundant)
		require.True(t, p.b.machine.Guest("db").Serving)
	})
}

// An earlier release recorded no backing, like a host whose storage has no name.
func TestMissingBackingOfASharedDiskIsRecorded(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		for _, m := range []*member{p.a, p.b} {
			m.machine.AlterDisks(func(id *hypervisor.DiskIdentity) { id.Backing = "" })
		}
		r := p.protectRequest()
		r.Force = true
		p.answer(r, v1.DoResponse_DONE, "was added")
		p.awaitRedundant(true)

		p.a.machine.AlterDisks(onLUN("clone"))
		p.b.machine.AlterDisks(nil)
		p.awaitRedundant(false)
		p.a.machine.AlterDisks(nil)
		p.awaitRedundant(true)
	})
}

func TestSharedVMLeavesAHostThatCannotWrite(t *testing.T) {
	withSharedPool(t, func(t *testing.T, p sharedPool) {
		p.protect()
		p.b.machine.AlterDisks(writeProtect)
		p.until(func() bool { return p.a.machine.Guest("db").Serving })
	})
}
