package backup

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/archive"
)

// randomArchive returns Monday's backup of a disk that cannot be compressed.
func randomArchive(t *testing.T, size int) []byte {
	var b bytes.Buffer
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	w, err := archive.NewWriter(&b, archive.Manifest{VM: "db", Time: monday, Disks: []archive.Disk{{Name: "xvda", Size: int64(size)}}})
	require.NoError(t, err)
	require.NoError(t, w.WriteAt(0, data, 0))
	require.NoError(t, w.Close())
	return b.Bytes()
}

// storeIn runs a destination's scripts in a directory.
func storeIn(t *testing.T, directory string, p program, data []byte) (evidence, error) {
	p.store = "cd " + directory + "\n" + p.store
	if p.fetch != "" {
		p.fetch = "cd " + directory + "\n" + p.fetch
	}
	u, err := p.begin(t.Context(), nightly)
	require.NoError(t, err)
	defer u.close()
	if _, err := u.Write(data); err != nil {
		return evidence{}, err
	}
	return u.commit(monday)
}

func skipUnlessReadersAreReported(t *testing.T) {
	group, err := unix.FanotifyInit(unix.FAN_CLOEXEC, 0)
	if err != nil {
		t.Skipf("only root can watch the readers: %v", err)
	}
	require.NoError(t, unix.Close(group))
}

func TestReaderThatTheKernelDoesNotReport(t *testing.T) {
	t.Parallel()
	skipUnlessReadersAreReported(t)
	u, err := program{store: "cat >/dev/null"}.begin(t.Context(), nightly)
	require.NoError(t, err)
	defer u.close()
	write := func() {
		_, err := u.Write(make([]byte, 4<<20))
		require.NoError(t, err)
	}
	write()
	// From here on, the reads are as invisible as a splice on Linux 6.1.
	require.NoError(t, unix.FanotifyMark(u.(*pipeUpload).events, unix.FAN_MARK_FLUSH, 0, unix.AT_FDCWD, ""))
	write()
	write()
	_, err = u.commit(monday)
	assert.ErrorIs(t, err, errSeveralReaders)
}

func TestScriptThatDividesItsInputRunsToItsEnd(t *testing.T) {
	t.Parallel()
	directory, data := t.TempDir(), randomArchive(t, 2<<20)
	script := "while head -c 1M /dev/stdin >part; [ -s part ]; do cat part >>new; done; mv new db.tar"
	if _, err := storeIn(t, directory, program{store: script}, data); err != nil { // only root sees the readers
		assert.Equal(t, unprovenError{errSeveralReaders}, err)
	}
	stored, err := os.ReadFile(filepath.Join(directory, "db.tar"))
	require.NoError(t, err)
	assert.True(t, bytes.Equal(data, stored))
}

func TestOneProgramHasToReadTheBackup(t *testing.T) {
	t.Parallel()
	skipUnlessReadersAreReported(t)
	for script, want := range map[string]error{
		"cat >new":                                nil,
		"cp /dev/stdin new":                       nil,
		"head -c 1 </dev/null; gzip | zcat >new":  nil,
		"cat >new; cat >/dev/null":                nil, // as a later ssh, which only gets the end of the input
		"cat <&0 >new & seq 20000; wait $!":       nil,
		"split -b 1M --filter 'cat >>new'":        nil,
		"timeout 600 sh -c 'dd of=new bs=1000'":   nil,
		"dd bs=1k count=1 of=/dev/null; cat >new": errSeveralReaders,
		"sh -c 'head -c 1 >/dev/null; cat >new'":  errSeveralReaders,
		"read -r answer; cat >new":                errSeveralReaders,
		"head -c 2048 >new; cat >/dev/null":       errSeveralReaders,
	} {
		for _, size := range []int{4096, 2 << 20} { // one fits into the pipe
			directory, data := t.TempDir(), randomArchive(t, size)
			got, err := storeIn(t, directory, program{store: script + "\nmv new db.tar"}, data)
			require.ErrorIs(t, err, want, script)
			assert.Zero(t, got, script)
			if want == nil {
				stored, _ := os.ReadFile(filepath.Join(directory, "db.tar"))
				assert.True(t, bytes.Equal(data, stored), script)
			}
		}
	}
}

func TestCommandMustNotPrintTheBackup(t *testing.T) {
	t.Parallel()
	data := randomArchive(t, 2<<20)
	for _, script := range []string{"gzip -1", "cat", "base64"} {
		_, err := storeIn(t, t.TempDir(), program{store: script}, data)
		assert.ErrorIs(t, err, errDiscarded, script)
	}
	got, err := storeIn(t, t.TempDir(), program{store: "tee db.tar"}, data)
	require.NoError(t, err)
	assert.Equal(t, errDiscarded, got.doubt)
}

func TestVerifyScript(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ store, fetch, want string }{
		{"gzip -1 >new", "zcat <new", ""},
		{"head -c 512 >new; tee -a new", "cat new", ""},
		{"head -c 512 >/dev/null; cat >new", "cat new", "not a Holdfast backup"},
		{"cat >new; truncate -s 1M new", "cat new", "truncated"},
		{"cat >new; echo rot | dd of=new seek=99 conv=notrunc", "cat new", "checksum does not match"},
		{"cat >new", "cat old; sleep 600", "got another backup"},
		{"cat >new", "true", "not a Holdfast backup"},
		{"cat >new", "cat missing", "No such file"},
		{"cat >new", "cat new; exit 3", "exit status 3"},
	} {
		directory := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(directory, "old"), archiveOf(t, "db", monday.Add(-day)), 0o600))
		got, err := storeIn(t, directory, program{store: c.store, fetch: c.fetch}, randomArchive(t, 2<<20))
		assert.Equal(t, evidence{verified: c.want == ""}, got, "%v: %v", c, err)
		if c.want != "" {
			assert.ErrorContains(t, err, c.want, c)
		}
	}
}

// A program that has left the process group survives the script, and keeps its input open.
func TestFailedCommandEndsAWriteThatWaits(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	script := "set -m; sleep 600 <&0 >/dev/null 2>&1 & echo $! >pid; exit 3"
	_, err := storeIn(t, directory, program{store: script}, make([]byte, 2<<20))
	assert.ErrorContains(t, err, "exit status 3")
	text, _ := os.ReadFile(filepath.Join(directory, "pid"))
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	require.NoError(t, err)
	assert.NoError(t, unix.Kill(pid, unix.SIGKILL))
}

func TestCancelAbandonsAShareThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, serverReturns := &job{}, make(chan int)
		j.ctx, j.cancel = context.WithCancelCause(t.Context())
		time.AfterFunc(time.Hour, func() { j.cancel(errRescheduled) })
		_, err := callDestination(j, func() (int, error) { return <-serverReturns, nil })
		assert.Equal(t, errRescheduled, err)
		close(serverReturns)
		j.calls.Wait()
	})
}

// The disk damages what it was given, while the page cache still has the right data.
func TestFileIsReadBackFromItsDisk(t *testing.T) {
	f, image := folder(t.TempDir()), filepath.Join(t.TempDir(), "disk")
	if out, err := exec.Command("sh", "-c", `mkfs.ext4 -q "$0" 8M && mount -o loop "$0" "$1"`, image, string(f)).CombinedOutput(); err != nil {
		t.Skipf("needs a loop device: %s", out)
	}
	t.Cleanup(func() { assert.NoError(t, unix.Unmount(string(f), unix.MNT_DETACH)) })
	u, err := f.begin(t.Context(), nightly)
	require.NoError(t, err)
	_, err = u.Write(archiveOf(t, "db", monday))
	require.NoError(t, err)
	require.NoError(t, u.(*fileUpload).file.Sync())

	sectors, err := os.ReadFile(image)
	require.NoError(t, err)
	disk, err := os.OpenFile(image, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer disk.Close()
	_, err = disk.WriteAt([]byte("B"), int64(bytes.Index(sectors, bytes.Repeat([]byte("A"), 512))))
	require.NoError(t, err)

	_, err = u.commit(monday)
	u.close()
	assert.ErrorIs(t, err, archive.ErrDamaged)
	assert.Equal(t, []string{"lost+found"}, f.names(t))
}

func TestFailedBackupsDoNotCountAmongThoseKept(t *testing.T) {
	f := folder(t.TempDir())
	f.backUp(t, monday)
	for i := range 3 {
		require.Error(t, put(t.Context(), f, nightly, nil, monday.Add(time.Duration(i+1)*day)))
	}
	f.backUp(t, monday.Add(4*day))
	assert.Equal(t, []string{nightly.fileName(monday), nightly.fileName(monday.Add(4 * day))}, f.names(t))
}

func TestHostsMayMountAFolderDifferently(t *testing.T) {
	f := folder(t.TempDir())
	onA := Mount{Host: "a", Folder: string(f), Point: string(f)}
	onB, err := f.checkMounted("b", nil)
	require.NoError(t, err)
	_, err = f.checkMounted("b", []Mount{onA, onB})
	assert.NoError(t, err)
	_, err = f.checkMounted("a", []Mount{onA, onB})
	assert.ErrorContains(t, err, "is not mounted")
}
