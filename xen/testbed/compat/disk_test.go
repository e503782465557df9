package compat

import (
	"bytes"
	"fmt"
	"net/url"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/nbd/nbdtest"
)

// Every disk has this shape. The stored pools depend on it, and on block.
const (
	blockBytes = 32 << 10
	diskBlocks = 32
	diskBytes  = diskBlocks * blockBytes
)

// block returns the data of the write with a number, which goes to the block number%diskBlocks. A disk's name is that of
// its socket, such as db.disk-xvdb.
func block(disk string, number int) []byte {
	line := fmt.Appendf(nil, "write %d to %s\n", number, disk)
	return bytes.Repeat(line, blockBytes/len(line)+1)[:blockBytes]
}

// filledImage returns what a disk has after its first diskBlocks writes.
func filledImage(disk string) (image []byte) {
	for number := range diskBlocks {
		image = append(image, block(disk, number)...)
	}
	return image
}

// dial connects to a disk of a guest on this host, as the guest's device does.
func (m *process) dial(disk string) *nbdtest.Client {
	m.t.Helper()
	c, err := nbdtest.Dial(filepath.Join(m.Sockets, url.PathEscape(disk)))
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = c.Close() })
	return c
}

func writeBlock(c *nbdtest.Client, disk string, number int) error {
	if err := c.Write(int64(number%diskBlocks)*blockBytes, block(disk, number)); err != nil {
		return err
	}
	return c.Flush()
}

// write makes the writes with the numbers from first up to, and not including, end.
func (m *process) write(disk string, first, end int) {
	m.t.Helper()
	c := m.dial(disk)
	for number := first; number < end; number++ {
		require.NoError(m.t, writeBlock(c, disk, number))
	}
}

// verify checks that a disk has the last writes before the number end.
func (m *process) verify(disk string, end, writes int) {
	m.t.Helper()
	c, got := m.dial(disk), make([]byte, blockBytes)
	for number := end - writes; number < end; number++ {
		require.NoError(m.t, c.Read(int64(number%diskBlocks)*blockBytes, got))
		require.True(m.t, bytes.Equal(block(disk, number), got), "%s on %s lacks write %d, and has %.40q", disk, m.Name, number, got)
	}
}
