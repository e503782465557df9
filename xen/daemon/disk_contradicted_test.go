package daemon_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// newerBlock stands for a write that the checksums do not know of, as after they were restored from an image.
var newerBlock = bytes.Repeat([]byte("new!"), blockBytes/4)

// requireSavedOn demands that a host has saved newerBlock, and has said so.
func (v *cutVM) requireSavedOn(m *daemontest.Member) {
	v.t.Helper()
	saved, err := filepath.Glob(filepath.Join(m.Copies(".differing"), "db-xvda-8192-*.corrupt"))
	require.NoError(v.t, err)
	require.Len(v.t, saved, 1)
	require.True(v.t, equals(v.t, saved[0], newerBlock))
	v.awaitEvents(m, "bad-blocks-saved "+m.Name())
}

// useUpSpace lets the saved versions on a host take more than is free, until the returned function is called.
func (v *cutVM) useUpSpace(m *daemontest.Member) (free func()) {
	path := filepath.Join(m.Copies(".differing"), "db-xvda-0-00000000.interrupted")
	require.NoError(v.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(v.t, os.WriteFile(path, nil, 0o600))
	require.NoError(v.t, os.Truncate(path, 15<<40))
	return func() { require.NoError(v.t, os.Remove(path)) }
}

// resyncOverNewerBlock has b return with newerBlock, after it has missed a write beside it.
func (v *cutVM) resyncOverNewerBlock() {
	v.B.Stop()
	v.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
	v.write(v.A, "db", rottenAt, 512)
	v.overwrite(v.b, rottenAt, newerBlock)
	v.B.Start()
}

func TestContradictedBlocksAreSaved(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "by a read", func(t *testing.T) {
		v := &cutVM{newCheckedVM(t, "ha", week)}
		v.overwrite(v.a, rottenAt, newerBlock)
		v.requireDisks(v.A)
		v.awaitIntact(v.a)
		v.requireSavedOn(v.A)
		v.settle()
		v.requireNoToDo()
	})
	daemontest.RunVirtual(t, "by a scrub", func(t *testing.T) {
		v := &cutVM{newCheckedVM(t, "ha", 10*time.Second)}
		v.overwrite(v.b, rottenAt, newerBlock)
		v.awaitIntact(v.b)
		v.requireSavedOn(v.B)
		v.settle()
		v.requireNoToDo()
	})
	daemontest.RunVirtual(t, "by a resync", func(t *testing.T) {
		v := &cutVM{newCheckedVM(t, "ha", week)}
		v.resyncOverNewerBlock()
		v.awaitIntact(v.b)
		v.requireSavedOn(v.B)
		v.settle()
		v.requireNoToDo()
	})
	for name, rewritten := range map[string]bool{"in a recovery copy": false, "by the stream to a recovery copy": true} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			v := &cutVM{newCheckedVM(t, "ha", 10*time.Second)}
			submit(t, v.A, addRecoveryOnC(0))
			v.A.Await(recoveryIsCurrent)
			v.overwrite(v.c, rottenAt, newerBlock)
			want := bytes.Clone(newerBlock)
			if rewritten { // no host has the block with the recorded checksum any more
				v.write(v.A, "db", rottenAt, 512)
				copy(want, v.data[rottenAt:][:512])
			}
			v.awaitIntact(v.c)
			saved, err := filepath.Glob(filepath.Join(v.C.Copies(".differing"), "db-xvda-8192-*.corrupt"))
			require.NoError(t, err)
			require.Len(t, saved, 1)
			require.True(t, equals(t, saved[0], want))
		})
	}
}

func TestNothingIsOverwrittenWithoutSpaceToSaveIt(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "by a repair", func(t *testing.T) {
		v := &cutVM{newCheckedVM(t, "ha", week)}
		free := v.useUpSpace(v.A)
		v.overwrite(v.a, rottenAt, newerBlock)
		v.requireDisks(v.A)
		v.W.AwaitToDo("VERSIONS_UNSAVED", "db", "a")
		time.Sleep(time.Minute)
		requireStored(t, v.a, rottenAt, newerBlock)
		status := v.W.Status()
		require.False(t, status.Redundant)
		require.Equal(t, "If b fails now, db loses data: some of its sectors cannot be read on a.", status.Summary)
		free()
		time.Sleep(10 * time.Minute)
		v.awaitIntact(v.a)
		v.requireSavedOn(v.A)
		v.requireNoToDo()
	})
	daemontest.RunVirtual(t, "by a resync", func(t *testing.T) {
		v := &cutVM{newCheckedVM(t, "ha", week)}
		free := v.useUpSpace(v.B)
		v.resyncOverNewerBlock()
		v.W.AwaitToDo("VERSIONS_UNSAVED", "db", "b")
		time.Sleep(4 * time.Minute)
		requireStored(t, v.b, rottenAt, newerBlock)
		v.W.AwaitToDo("OUT_OF_SERVICE", "db", "b") // like any copy that has no space
		free()
		submit(t, v.A, &v1.DoRequest{Order: &v1.DoRequest_Clear{Clear: &v1.Clear{}}})
		v.settle()
		v.awaitIntact(v.b)
		v.requireSavedOn(v.B)
		v.requireNoToDo()
	})
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, "after a power cut at "+level, func(t *testing.T) {
			v := newCutVM(t, level)
			v.cut(v.A, v.B)
			free := v.useUpSpace(v.A)
			v.overwrite(v.a, rottenAt, newerBlock)
			v.A.PowerOn()
			v.B.PowerOn()
			v.W.AwaitToDo("VERSIONS_UNSAVED", "db", "a")
			time.Sleep(4 * time.Minute)
			requireStored(t, v.a, rottenAt, newerBlock)
			requireStored(t, v.b, rottenAt, v.data[rottenAt:][:blockBytes])
			free()
			v.settle()
			v.requireNoToDo()
			versions, _ := v.savedOnA()
			require.Contains(t, versions, "8192")
		})
	}
}

// A guest writes zeros too.
func TestContradictedZerosAreSaved(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const wipedBlocks = 3
		v := &cutVM{newCheckedVM(t, "ha", 10*time.Second)}
		v.overwrite(v.a, rottenAt, make([]byte, wipedBlocks*blockBytes))
		v.awaitIntact(v.a)
		saved, _ := v.savedOnA()
		zeros := make([]byte, blockBytes)
		require.Equal(t, map[string][]byte{"8192": zeros, "12288": zeros, "16384": zeros}, saved)
		v.settle()
		v.requireNoToDo()
	})
}
