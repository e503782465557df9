//go:build browser

package browser

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/archive"
	"holdfast/xen/member"
	"holdfast/xen/testbed/tools"
	"holdfast/xen/testbed/try"
)

// backUpFolder writes a backup of a VM whose disk is an ext4 file system with the content of a folder.
func backUpFolder(t *testing.T, folder, path string) {
	image := filepath.Join(t.TempDir(), "xvda")
	runProgram(t, tools.Program(t, "mkfs.ext4", "/sbin/mkfs.ext4"), "-q", "-d", folder, image, "8M")
	data, err := os.ReadFile(image)
	require.NoError(t, err)
	file, err := os.Create(path)
	require.NoError(t, err)
	defer file.Close()
	w, err := archive.NewWriter(file, archive.Manifest{VM: "old", Time: time.Now(), Disks: []archive.Disk{{Name: "xvda", Size: int64(len(data))}}})
	require.NoError(t, err)
	require.NoError(t, w.WriteAt(0, data, 0))
	require.NoError(t, w.Close())
}

func TestFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("it boots an appliance")
	}
	tools.Program(t, "guestfish")
	t.Parallel()
	const name, content = "<img src=x>.html", "<script>document.title = 'rendered'</script>"
	guest, nas, downloads := t.TempDir(), t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(guest, "a&b #1"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(guest, "a&b #1", name), []byte(content), 0o600))
	backUpFolder(t, guest, filepath.Join(nas, "old.tar"))
	b := logIn(t, startPoolWith(t, try.Options{Backups: member.Destinations{"nas": {Folder: nas}}}))
	b.downloadTo(downloads)

	b.Visit("#/backups")
	b.Click(`[data-card=nas] [data-action=files]`)
	b.SeeText("main", "In the backup old.tar in nas")
	for deadline := time.Now().Add(10 * time.Minute); evaluate[bool](b, `!!document.querySelector("main [aria-busy]")`); time.Sleep(time.Second) {
		require.True(t, time.Now().Before(deadline), "the appliance does not boot")
	}
	b.SeeText("main", "its checksum is not verified")
	b.Click(`[data-file=xvda] a`)
	b.Click(`[data-file="a&b #1"] a`)
	b.SeeText("main table", name)
	b.Click(`[data-action=download]`)
	b.SeeText("main", "The browser saves _img src=x_.html")
	assert.Eventually(t, func() bool {
		saved, _ := os.ReadFile(filepath.Join(downloads, "_img src=x_.html"))
		return string(saved) == content
	}, time.Minute, 100*time.Millisecond)
	b.checkPage("files", live)
}
