package disk

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestRevive has a real kernel make a file system read-only.
func TestRevive(t *testing.T) {
	sh := func(text string, args ...string) string {
		out, err := exec.Command("sh", append([]string{"-ec", text, "sh"}, args...)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return strings.TrimSpace(string(out))
	}
	image, folder := filepath.Join(t.TempDir(), "image"), filepath.Join(t.TempDir(), "with copies")
	if out, err := exec.Command("sh", "-ec", `mkdir "$2"; truncate -s 32M "$1"; mke2fs -q -t ext4 "$1"; mount -o loop,errors=remount-ro "$1" "$2"`, "sh", image, folder).CombinedOutput(); err != nil {
		t.Skipf("no file system can be mounted here: %s", out)
	}
	defer func() { sh(`umount "$1"`, folder) }()
	fails := func() {
		sh(`echo 1 > "/sys/fs/ext4/$(basename "$(findmnt -no SOURCE "$1")")/trigger_fs_error"`, folder)
	}
	m := &machine{t: t, head: testHead(), works: -1, now: make([]uint64, testSize/Sector), may: make([][]uint64, testSize/Sector), marked: make([]uint64, 1)}
	m.place = Place{Folder: filepath.Join(folder, "db"), Disks: []Disk{{File: "data", Size: testSize}}}
	m.open()
	m.write(3, 1, true)

	fails()
	anew, err := m.place.Revive()
	require.ErrorIs(t, err, unix.EBUSY, "the copy is open")
	require.False(t, anew)
	_ = m.copy.Close()
	_, err = Open(m.place, m.head)
	require.ErrorIs(t, err, unix.EROFS)
	for _, first := range []bool{true, false} {
		anew, err = m.place.Revive()
		require.NoError(t, err)
		require.Equal(t, first, anew)
	}
	m.open()
	b := make([]byte, Sector)
	require.NoError(t, m.copy.Read(3, b))
	require.EqualValues(t, m.now[3], b[0])
	require.NoError(t, m.copy.Close())
	left, err := os.ReadDir(folder)
	require.NoError(t, err)
	require.Len(t, left, 2, "db and lost+found")

	fails()
	_, err = m.place.Revive()
	require.ErrorIs(t, err, ErrTooSoon)

	mounts.since = time.Time{}
	require.NoError(t, unmount(folder))
	_, err = Open(m.place, m.head)
	require.ErrorIs(t, err, unix.EROFS, "no copy is made in its place")
	require.NoDirExists(t, m.place.Folder)
	sh(`mount "$1" "$2"`, mounts.away.source, folder) // a person does
	_, err = m.place.Revive()
	require.NoError(t, err)
	m.open()
	require.NoError(t, m.copy.Close())
}

func TestFindMount(t *testing.T) {
	const table = `22 1 259:2 / / rw,relatime shared:1 - ext4 /dev/root rw,errors=remount-ro
40 22 253:0 / /srv/copies rw,noatime shared:2 - ext4 /dev/mapper/vg-copies ro,errors=remount-ro,stripe=16
41 22 253:1 / /srv/closed ro,relatime shared:3 - ext4 /dev/vdb ro
42 22 259:2 /part /srv/bound rw,relatime shared:1 - ext4 /dev/root rw
43 22 0:40 / /srv/memory rw - tmpfs tmpfs rw
44 22 253:2 / /srv/my\040copies rw - xfs /dev/vdc rw,attr2
`
	for folder, want := range map[string]mount{
		"/srv/copies":    {folder: "/srv/copies", source: "/dev/mapper/vg-copies", kind: "ext4", options: "rw,noatime,errors=remount-ro,stripe=16"},
		"/srv/my copies": {folder: "/srv/my copies", source: "/dev/vdc", kind: "xfs", options: "rw,attr2"},
	} {
		m, found := findMount(table, folder)
		require.True(t, found, folder)
		require.Equal(t, want, m)
	}
	for _, folder := range []string{"/srv/closed", "/srv/bound", "/srv/memory", "/srv", "/srv/copies/db"} {
		_, found := findMount(table, folder)
		require.False(t, found, folder)
	}
}

func TestRestOfFileSystem(t *testing.T) {
	var minutes []float64
	rest := nextRest(0, time.Since(time.Time{}))
	for range 6 {
		minutes, rest = append(minutes, rest.Minutes()), nextRest(rest, rest)
	}
	require.Equal(t, []float64{1, 2, 4, 8, 16, 16}, minutes)
	require.Equal(t, time.Minute, nextRest(rest, 2*time.Hour))
}
