package sharedstorage

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/vmenv"
)

// idleStorage has disks with one identity, and no request of a PV driver under way.
type idleStorage struct {
	hypervisor.SharedStorage
	id string
}

func (s idleStorage) IdentifyDisk(string) (hypervisor.DiskIdentity, error) {
	return hypervisor.DiskIdentity{ID: s.id}, nil
}

func (idleStorage) Fence(context.Context, string) error { return nil }

func TestEmulatedDiskIsServedUntilItIsFenced(t *testing.T) {
	folder, err := os.MkdirTemp("", "shared") // a socket needs a short path
	require.NoError(t, err)
	defer os.RemoveAll(folder)
	path := filepath.Join(folder, "lun")
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|unix.O_DIRECT, 0o600)
	if err != nil {
		t.Skipf("the temporary folder has no O_DIRECT: %v", err)
	}
	defer file.Close()
	require.NoError(t, file.Truncate(1<<20))
	startDaemon := func(id string) *Disks {
		n := nodetest.Open(t)
		h := &Host{cfg: Config{Sockets: folder}, node: n, storage: idleStorage{id: id}}
		shared := &hypervisor.SharedDisks{Disks: []hypervisor.SharedDisk{{Name: "xvda", Path: path, ID: "lun"}}}
		d := h.New(&vmenv.Env{Name: "db", Node: n}, hypervisor.Definition{Shared: shared})
		nodetest.Run(t, n)
		return d
	}
	qemu := exec.Command("sh", "-c", "echo; read line", "-drive", path)
	input, err := qemu.StdinPipe()
	require.NoError(t, err)
	defer input.Close()
	output, err := qemu.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, qemu.Start())
	_, err = output.Read(make([]byte, 1)) // Start can return before the process has a command line
	require.NoError(t, err)

	d := startDaemon("lun")
	options, err := d.ServeEmulated(hypervisor.EmulatedDisk{Name: "xvda", Process: qemu.Process.Pid})
	require.NoError(t, err)
	flags, err := unix.FcntlInt(d.servers["xvda"].file.Fd(), unix.F_GETFL, 0)
	require.NoError(t, err)
	require.Equal(t, unix.O_DIRECT|unix.O_DSYNC, flags&(unix.O_DIRECT|unix.O_DSYNC))
	door := regexp.MustCompile(`server.path=([^,]+)`).FindStringSubmatch(options)[1]
	client, err := nbdtest.Dial(door)
	require.NoError(t, err)
	defer client.Close()
	written, read := bytes.Repeat([]byte{7}, 4096), make([]byte, 4096)
	require.NoError(t, client.Write(8192, written))
	d.Close()

	require.ErrorContains(t, startDaemon("another").ResumeEmulated(), "is not the disk")
	d = startDaemon("lun")
	require.NoError(t, d.ResumeEmulated())
	client, err = nbdtest.Dial(door)
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.Read(8192, read))
	require.Equal(t, written, read)

	server := d.servers["xvda"]
	server.busy.Add(1) // a request that the storage has not answered
	require.ErrorIs(t, d.endEmulated(), hypervisor.ErrInFlight)
	require.ErrorContains(t, qemu.Wait(), "killed")
	require.ErrorIs(t, d.endEmulated(), hypervisor.ErrInFlight)
	server.busy.Done()
	require.True(t, d.Fence())
	require.Empty(t, d.servers)
	require.Error(t, client.Write(0, written))
	require.NoFileExists(t, door)
}
