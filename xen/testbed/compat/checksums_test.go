package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
)

// TestStoredPoolGetsItsChecksums: the VMs stay redundant meanwhile, and those that are off need no resync. The others have one in any
// case, because b has missed writes.
func TestStoredPoolGetsItsChecksums(t *testing.T) {
	t.Parallel()
	p := unpack(t, "testdata/f1f78d1d.zip")
	incomplete := func() (copies []string) {
		for _, vm := range []string{"db", "mail", "web", "logs", "print", "imported", "created", "moved", "scratch"} {
			hosts := "*"
			if vm == "scratch" { // at level none, the copy on b is not filled
				hosts = "a"
			}
			files, err := filepath.Glob(filepath.Join(p.folder, hosts, "disks", vm, "sums"))
			require.NoError(t, err)
			require.NotEmpty(t, files, vm)
			for _, file := range files {
				table, err := os.ReadFile(file)
				require.NoError(t, err)
				if vm == "created" { // its second disk was removed
					table = append(table[:diskBytes/1024], table[2*diskBytes/1024:]...)
				}
				if bytes.Contains(table, make([]byte, 4)) {
					copies = append(copies, file)
				}
			}
		}
		return copies
	}
	require.NotEmpty(t, incomplete())
	defer func() { require.Empty(t, incomplete()) }() // to name them after a timeout
	p.start()
	p.a.awaitVMs(v1.VM_REDUNDANT, "db", "mail", "print")
	p.a.await("all checksums", func(s *v1.StatusResponse) bool {
		for _, vm := range []string{"db", "mail", "print"} {
			require.Equal(t, v1.VM_REDUNDANT, findVM(s, vm).State, vm)
		}
		return incomplete() == nil
	})
	p.requireNothingCopied()
	for _, m := range p.members() {
		for _, kind := range []string{"damaged", "differs", "bad-blocks"} {
			require.NotContains(t, m.eventKinds(), kind, m.Name)
		}
	}
}

// TestRunningVMsGetTheirChecksums: the release has protected disks with data, and left equal copies. Neither copy is written.
func TestRunningVMsGetTheirChecksums(t *testing.T) {
	t.Parallel()
	released := programOf(t, "f1f78d1d")
	p := newPool(t, released, released, released)
	p.found()
	levels := map[string]string{"db": "ha", "mail": "ft", "print": "restart"}
	for vm, level := range levels {
		config := p.a.saveConfig(vm, p.a.configure(vm, 1))
		p.a.writeFile(vm+"-xvda.img", filledImage(vm+".disk"))
		p.a.succeeds("protect " + vm + " " + level + " --boot --second b --from " + config)
	}
	p.awaitRedundant(len(levels))
	for vm := range levels {
		p.a.awaitNoWriteIntent(vm)
		p.b.awaitNoWriteIntent(vm)
	}
	for _, m := range p.members() {
		m.kill()
		m.program = todaysProgram(t)
	}
	lacksChecksums := func(m *process, vm string) bool {
		return bytes.Contains([]byte(m.readFile("disks/"+vm+"/sums")), make([]byte, 4))
	}
	modified := func(name string) time.Time {
		info, err := os.Stat(filepath.Join(p.folder, name))
		require.NoError(t, err)
		return info.ModTime()
	}
	stored := map[string]time.Time{}
	for vm := range levels {
		require.True(t, lacksChecksums(p.a, vm), vm)
		for _, name := range []string{"a/" + vm + "-xvda.img", "b/disks/" + vm + "/data"} {
			stored[name] = modified(name)
		}
	}

	p.start()
	p.awaitRedundant(len(levels))
	p.a.await("all checksums", func(s *v1.StatusResponse) bool {
		complete := true
		for vm := range levels {
			require.Equal(t, v1.VM_REDUNDANT, findVM(s, vm).State, vm)
			complete = complete && !lacksChecksums(p.a, vm) && !lacksChecksums(p.b, vm)
		}
		return complete
	})
	for vm := range levels {
		p.requireData(vm, diskBlocks)
	}
	for name, before := range stored {
		require.Equal(t, before, modified(name), "%s was written", name)
	}
}

// awaitNoWriteIntent waits until a crash of the host would leave nothing of a VM to resync.
func (m *process) awaitNoWriteIntent(vm string) {
	m.await("the write intent of "+vm+" to end", func(*v1.StatusResponse) bool {
		file, err := device.ReadOnly.Open(filepath.Join(m.state, "disks", vm, "marks"), 0)
		require.NoError(m.t, err)
		log, err := intentlog.Open(file)
		require.NoError(m.t, err)
		defer log.Close()
		return log.State().Marked.Len() == 0
	})
}
