package files

import (
	"context"
	"errors"
	"net"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/disk/sums"
)

// rottenDisks has one disk, whose bytes are the number of their sector, and whose second block cannot be read.
type rottenDisks struct{}

func (rottenDisks) Manifest() archive.Manifest {
	return archive.Manifest{Disks: []archive.Disk{{Name: "xvda", Size: 2*sums.Block + 512}}, Lost: []archive.Lost{{Disk: "xvda", Sector: 5, Sectors: 1}}}
}

func (rottenDisks) ReadAt(_ int, b []byte, offset int64) error {
	if offset%sums.Block != 0 || offset == sums.Block {
		return errors.New("wrong checksum")
	}
	for i := range b {
		b[i] = byte((offset + int64(i)) / 512)
	}
	return nil
}

func (rottenDisks) Close() error { return nil }

func TestSourceIsReadOnlyAndItsFailureFailsAFolder(t *testing.T) {
	open := &session{disks: newExports(rottenDisks{})}
	open.ctx, open.end = context.WithCancelCause(t.Context())
	listener, err := net.Listen("unix", t.TempDir()+"/s")
	require.NoError(t, err)
	open.disks.serve(open.ctx, 0, listener)
	client, err := nbdtest.Dial(listener.Addr().String())
	require.NoError(t, err)
	defer client.Close()

	sector := make([]byte, 512)
	assert.Error(t, client.Write(0, sector))
	for _, number := range []int64{3, 2 * sums.Block / 512} {
		require.NoError(t, client.Read(number*512, sector))
		assert.EqualValues(t, number, sector[511])
	}

	assert.Error(t, client.Read(5*512, sector), "it was lost")

	_, err = open.perform(func(*browser) (*v1.FilesResponse, error) {
		assert.Error(t, client.Read(sums.Block+512, sector))
		return &v1.FilesResponse{Folder: true}, nil
	})
	assert.Equal(t, connect.CodeUnavailable, connect.CodeOf(err), "another host is asked")
	assert.ErrorContains(t, err, "disk xvda: wrong checksum")
	require.Error(t, open.ctx.Err())
	open.disks.close()
}
