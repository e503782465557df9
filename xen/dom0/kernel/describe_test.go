package kernel

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/nbd"
	"holdfast/xen/hypervisor"
)

func TestDescribe(t *testing.T) {
	sys := t.TempDir()
	for path, text := range map[string]string{
		"sda/queue/logical_block_size": "4096", "sda/queue/write_cache": "write through", "sda/queue/discard_max_bytes": "0", "sda/sda1/partition": "1",
		"dm-0/queue/logical_block_size": "512", "dm-0/queue/write_cache": "write back", "dm-0/queue/discard_max_bytes": "17179869184",
		"odd/queue/logical_block_size": "512",
	} {
		path = filepath.Join(sys, path)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
	}
	require.NoError(t, os.Symlink("sda/sda1", filepath.Join(sys, "8:1")))
	for device, want := range map[string]hypervisor.DiskProperties{
		"sda":  {SectorSize: 4096, WriteThrough: true},
		"8:1":  {SectorSize: 4096, WriteThrough: true},
		"dm-0": {SectorSize: 512, Discard: true},
	} {
		got, err := describe(filepath.Join(sys, device))
		require.NoError(t, err)
		require.Equal(t, want, got, device)
	}
	_, err := describe(filepath.Join(sys, "odd"))
	require.ErrorContains(t, err, "write_cache", "a cache mode is never guessed")

	file, err := Describe(filepath.Join(sys, "sda/sda1/partition"))
	require.NoError(t, err)
	require.Equal(t, hypervisor.DiskProperties{SectorSize: 512, Discard: true}, file)
}

// TestKernelLearnsTheExport: the device gets the sector size and the flags that the server offers.
func TestKernelLearnsTheExport(t *testing.T) {
	for _, c := range []struct {
		served *nbd.Export
		size   uint32
	}{{&nbd.Export{}, 512}, {&nbd.Export{SectorSize: 4096, Trim: true}, 4096}} {
		client, server := net.Pipe()
		c.served.Room = nbd.NewRoom(1)
		go func() { _ = c.served.Serve(t.Context(), server) }()
		got, err := handshake(client)
		require.NoError(t, err)
		require.Equal(t, c.size, got.sectorSize)
		require.Equal(t, c.served.Trim, got.flags&flagTrim != 0)
		require.NoError(t, client.Close())
	}
}
