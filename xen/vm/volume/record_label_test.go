package volume

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk"
)

func TestOnlyAnEarlierVersionOfTheRecordIsOlderThanTheFiles(t *testing.T) {
	own := filepath.Join(t.TempDir(), "db.img")
	require.NoError(t, os.WriteFile(own, nil, 0o600))
	if errors.Is(unix.Setxattr(own, "user.probe", nil, 0), errors.ErrUnsupported) {
		t.Skip("the file system has no extended attributes")
	}
	place := disk.Place{Folder: filepath.Join(t.TempDir(), "db"), Disks: []disk.Disk{{Path: own}}}
	require.NoError(t, os.Mkdir(place.Folder, 0o700))
	var record storedRecord
	require.NoError(t, record.write(place))
	inImage := record
	require.NoError(t, record.write(place))
	var open openRecord
	open.set(place, &record)
	require.NoError(t, open.labelFiles())

	require.True(t, inImage.isOlderThanFiles(place))
	require.False(t, record.isOlderThanFiles(place))
	var madeAnew storedRecord
	require.False(t, madeAnew.isOlderThanFiles(place))
	require.NoError(t, madeAnew.write(place))
	require.False(t, madeAnew.isOlderThanFiles(place))
}
