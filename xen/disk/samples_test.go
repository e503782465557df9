package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/disk/device/devicetest"
)

// onVolume returns the place of a copy whose data are on a volume of the guest's own.
func onVolume(t require.TestingT, folder string) Place {
	volume := filepath.Join(folder, "volume")
	require.NoError(t, os.WriteFile(volume, make([]byte, testSize), 0o600))
	return Place{Folder: filepath.Join(folder, "copy"), CounterFile: filepath.Join(folder, "promises"), Disks: []Disk{{Path: volume, Size: testSize}}}
}

// A volume that lost a flushed write is found out, although all records beside it are whole.
func TestVolumeThatLied(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		place := onVolume(t, t.TempDir())
		c, err := Open(place, testHead())
		require.NoError(t, err)
		require.NoError(t, c.Write(3, bytes.Repeat([]byte{1}, Sector), flushed))
		require.NoError(t, c.Remember())
		require.NoError(t, c.Abandon())
		c, err = Open(place, testHead()) // by another life of the daemon
		require.NoError(t, err)
		require.False(t, c.Lost())
		require.NoError(t, c.Abandon())

		require.NoError(t, os.WriteFile(place.Disks[0].Path, make([]byte, testSize), 0o600))
		c, err = Open(place, testHead())
		require.NoError(t, err)
		require.Equal(t, flushed, c.Lost())
		c.Trust()
		require.NoError(t, c.Close())
		c, err = Open(place, testHead())
		require.NoError(t, err)
		require.False(t, c.Lost(), "one loss counts once")
		require.NoError(t, c.Close())
	}
}

// No honest volume is blamed, although its guest writes the same few contents again and again, and the power tears writes.
func TestHonestVolume(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		folder, err := os.MkdirTemp("", "copy")
		require.NoError(t, err)
		defer os.RemoveAll(folder)
		place, shelf := onVolume(t, folder), devicetest.New(rapid.Uint64().Draw(t, "seed"))
		place.Devices = shelf
		c, err := Open(place, testHead())
		require.NoError(t, err)
		defer func() { _ = c.Abandon() }()
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				block := make([]byte, 8*Sector)
				block[0], block[Sector] = rapid.ByteMax(1).Draw(t, "first"), rapid.ByteMax(1).Draw(t, "second")
				require.NoError(t, c.Write(0, block, rapid.Bool().Draw(t, "durable")))
			},
			"flush":    func(t *rapid.T) { require.NoError(t, c.Flush()) },
			"remember": func(t *rapid.T) { require.NoError(t, c.Remember()) },
			"power": func(t *rapid.T) {
				shelf.PowerOff()
				_ = c.Abandon()
				c, err = Open(place, testHead())
				require.NoError(t, err)
				require.False(t, c.Lost())
			},
		})
	})
}
