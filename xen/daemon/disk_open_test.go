package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
	"holdfast/xen/hypervisor"
	"holdfast/xen/journal"
	"holdfast/xen/member"
)

// newAlone returns a daemon without links and guests, whose loop works.
func newAlone(t *testing.T) *Daemon {
	t.Helper()
	key, err := member.NewKey()
	require.NoError(t, err)
	cfg := NewConfig(&member.Identity{Pool: "plant", ID: 1, Name: "a", Role: member.Host, Key: key, Founder: 1}, [model.NumLinks]string{})
	cfg.State, cfg.Log = t.TempDir(), slog.New(slog.DiscardHandler)
	cfg.Disks.Folder = filepath.Join(cfg.State, "disks")
	ctx, cancel := context.WithCancelCause(t.Context())
	d := &Daemon{cfg: cfg, log: cfg.Log, loop: newLoop(), ctx: ctx, fatal: cancel, began: time.Now(), vms: map[model.VMID]*vm{}, wake: time.NewTimer(time.Hour)}
	d.journal, _, err = journal.Open(cfg.State)
	require.NoError(t, err)
	d.node, err = engine.New(cfg.Engine, nil)
	require.NoError(t, err)
	d.operators.open(d)
	d.loop.release()
	t.Cleanup(func() {
		d.loop.end()
		d.close()
	})
	return d
}

// TestCopyIsOpenedAnew: the engine may want the copy anew while it is still being opened. The one before is no obstacle.
func TestCopyIsOpenedAnew(t *testing.T) {
	d := newAlone(t)
	s := d.newVMOf(1, hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{Disk: hypervisor.Disk{Size: 1 << 20}, Extent: 64 << 10}}).storage
	require.True(t, d.call(func() {
		s.open(1, 0)
		s.open(2, 0)
	}))
	s.opener.wait()
	var wrong error
	var found *disk.Copy
	require.NoError(t, d.inLoop(func() { wrong, found = s.wrong, s.copy }))
	require.NoError(t, wrong)
	require.NotNil(t, found)
}

// TestNoRoomForHeldWrites: where the second home has no room for what a guest wrote in an epoch, the copy is given up, and the daemon goes on for all others.
func TestNoRoomForHeldWrites(t *testing.T) {
	d := newAlone(t)
	s := d.newVMOf(1, hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{Disk: hypervisor.Disk{Size: 1 << 20}, Extent: 64 << 10}}).storage
	require.True(t, d.call(func() { s.open(1, 0) }))
	s.opener.wait()
	seal := func(last model.Seq) error {
		outcome := make(chan error, 1)
		require.NoError(t, d.inLoop(func() { s.seal(last, false, func(err error) { outcome <- err }) }))
		return <-outcome
	}
	hold := func(seq model.Seq) {
		require.NoError(t, d.inLoop(func() {
			s.incoming.put(1, uint64(seq), sums.Data{Bytes: make([]byte, 40<<20)})
			s.perform(&model.Effect{Kind: model.EffectDiskHold, Session: 1, Seq: seq})
		}))
	}
	why := func() (found string) {
		require.NoError(t, d.inLoop(func() { found = d.broken(1)["db"] }))
		return found
	}
	require.NoError(t, d.inLoop(func() { s.held.Place.Folder = filepath.Join(t.TempDir(), "gone") }))
	hold(1)
	hold(2)
	require.NoError(t, context.Cause(d.ctx))
	require.NoError(t, seal(1))
	require.ErrorContains(t, seal(2), "keep what a guest wrote")
	require.Contains(t, why(), "keep what a guest wrote")

	require.NoError(t, d.inLoop(s.discard))
	hold(1)
	require.Contains(t, why(), "keep what a guest wrote", "it is not known yet whether there is room")
	require.NoError(t, seal(1), "of another session")
	require.Empty(t, why())
}

// TestReadOnlyFileSystem: the kernel takes no writes after an error of a disk. Status has the commands for those cases that are left to people.
func TestReadOnlyFileSystem(t *testing.T) {
	d := newAlone(t)
	s := d.newVMOf(1, hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{Disk: hypervisor.Disk{Size: 1 << 20}, Extent: 64 << 10}}).storage
	var why string
	require.NoError(t, d.inLoop(func() {
		s.wrong = fmt.Errorf("open the copy of db: %w", &os.PathError{Op: "open", Path: "marks", Err: unix.EROFS})
		why = d.broken(1)["db"]
	}))
	require.Contains(t, why, "holdfast maintain "+d.memberName(1)+", reboot it, holdfast resume "+d.memberName(1))
}

// TestStaleCopyIsLostUntilTrusted: the engine opens it so on a host that was restored from an image.
func TestStaleCopyIsLostUntilTrusted(t *testing.T) {
	s := openHome(t)
	lostAfter := func(e model.Effect) (lost bool) {
		require.NoError(t, s.v.d.inLoop(func() { s.perform(&e) }))
		s.opener.wait()
		require.NoError(t, s.v.d.inLoop(func() { lost = s.copy.Lost() }))
		return lost
	}
	require.True(t, lostAfter(model.Effect{Kind: model.EffectOpen, ID: 2, Flags: model.FlagLost}))
	require.True(t, lostAfter(model.Effect{Kind: model.EffectOpen, ID: 3}))
	require.False(t, lostAfter(model.Effect{Kind: model.EffectTrust}))
	require.False(t, lostAfter(model.Effect{Kind: model.EffectOpen, ID: 4}))
}
