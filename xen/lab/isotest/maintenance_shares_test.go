//go:build browser

package isotest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	// sharePassword has what separates or quotes the options of mount. secretWord would survive any escaping.
	sharePassword = `open, "` + secretWord + `'s`
	secretWord    = "xq7sesame"
)

// fileServer is a copy of Debian's NFS and SMB servers, from the archive that "make iso-test" puts beside the image.
type fileServer struct{ root string }

func newFileServer(t *testing.T) fileServer {
	f := fileServer{t.TempDir()}
	command(t, "tar", "-x", "-f", filepath.Join(filepath.Dir(os.Getenv("HOLDFAST_ISO")), "file-servers.tar"), "-C", f.root)
	command(t, "cp", "-r", "testdata/file-servers/.", filepath.Join(f.root, "etc"))
	for _, folder := range []string{"srv/backups", "proc", "dev", "var/run/ganesha", "run/samba", "var/lib/nfs/ganesha", "var/lib/samba/private"} {
		require.NoError(t, os.MkdirAll(filepath.Join(f.root, folder), 0o755))
	}
	require.NoError(t, os.Symlink("/proc/mounts", filepath.Join(f.root, "etc/mtab")))
	require.NoError(t, os.Chmod(f.root, 0o755))
	require.NoError(t, os.Chmod(filepath.Join(f.root, "srv/backups"), 0o777))
	return f
}

// command returns one that runs inside the copy. Its children and its mounts end with it.
func (f fileServer) command(arguments ...string) *exec.Cmd {
	const enter = `mount --bind "$0" "$0"; mount --rbind /dev "$0/dev"; mount -t proc proc "$0/proc"; exec chroot "$0" "$@"`
	cmd := exec.Command("unshare", append([]string{"--mount", "--pid", "--kill-child", "sh", "-ec", enter, f.root}, arguments...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL} // smbd signals its whole group
	return cmd
}

// serve runs a server until the test ends, or stop is called.
func (f fileServer) serve(t *testing.T, port string, arguments ...string) (stop func()) {
	cmd := f.command(arguments...)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	require.NoError(t, cmd.Start())
	stop = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(stop)
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", testerAddress+":"+port)
		return err == nil && conn.Close() == nil
	}, time.Minute, time.Second, "%s does not listen", arguments[0])
	return stop
}

func (s maintainedSite) backUpToNFS(t *testing.T) {
	f := newFileServer(t)
	stop := f.serve(t, "2049", "ganesha.nfsd", "-F", "-L", "STDERR", "-f", "/etc/ganesha.conf")
	s.backUp(t, f, "nfs", func(format string) {
		s.a.run(t, "holdfast destination add nfs "+testerAddress+":/backups --when-ready --format "+format)
	})
	stop()
	s.outliveShare(t, "nfs")
}

func (s maintainedSite) backUpToSMB(t *testing.T) {
	f := newFileServer(t)
	addUser := f.command("pdbedit", "--configfile", "/etc/smb.conf", "--create", "--user", "keeper", "--password-from-stdin")
	addUser.Stdin = strings.NewReader(strings.Repeat(sharePassword+"\n", 2))
	output, err := addUser.CombinedOutput()
	require.NoError(t, err, "%s", output)
	stop := f.serve(t, "445", "smbd", "--foreground", "--no-process-group", "--debug-stdout", "--configfile", "/etc/smb.conf")

	add := "holdfast destination add smb //" + testerAddress + "/backups --user keeper --when-ready --format %s <<'END'\n%s\nEND"
	refusal, err := s.a.ssh(t.Context(), fmt.Sprintf(add, "tar", "not "+sharePassword)).CombinedOutput()
	require.Error(t, err, "a wrong password is accepted")
	t.Logf("with a wrong password: %s", refusal)
	require.NotContains(t, string(refusal), secretWord)
	s.backUp(t, f, "smb", func(format string) {
		require.NotContains(t, s.a.run(t, fmt.Sprintf(add, format, sharePassword)), secretWord)
	})
	s.requirePasswordHidden(t)
	stop()
	s.outliveShare(t, "smb")
}

// backUp has each host write a backup to a destination, and the other one verify the file that has arrived on the server.
// It then does the same with incremental backups. add defines the destination with a format.
func (s maintainedSite) backUp(t *testing.T, f fileServer, destination string, add func(format string)) {
	add("tar")
	s.onBoth(t, func(t *testing.T, host *server) { host.await(t, "mountpoint /mnt/holdfast/"+destination) })
	status := s.status(t)
	require.NotEqual(t, status.vm(web).RunsOn, status.vm(db).RunsOn)
	for _, g := range []guest{web, db} {
		s.holdfast(t, "backup "+g.name+" --when-ready --to "+destination)
	}
	s.holdfast(t, "backups")
	stored := strings.Fields(outputOf(t, "find", filepath.Join(f.root, "srv/backups"), "-type", "f", "-name", "*.tar*", "-printf", `%P\n`))
	require.Len(t, stored, 2)
	for _, file := range stored {
		s.b.run(t, "holdfast restore trial --dry-run --trust-config /mnt/holdfast/"+destination+"/"+file)
	}

	s.b.run(t, "[ -e pool.key ] || { holdfast backup-key create pool.key && holdfast backup-key add pool.key --when-ready; }")
	add("incremental")
	for _, g := range []guest{web, db} {
		s.holdfast(t, "backup "+g.name+" --when-ready --to "+destination)
	}
	export := "holdfast export-backup /mnt/holdfast/" + destination
	names := regexp.MustCompile(`\S+-manual`).FindAllString(s.b.run(t, export), -1)
	require.Len(t, names, 2)
	for _, name := range names {
		s.b.run(t, export+" "+name+" - --key pool.key | holdfast restore trial - --dry-run --trust-config")
	}
}

func (s maintainedSite) requirePasswordHidden(t *testing.T) {
	s.onBoth(t, func(t *testing.T, host *server) {
		const records = `journalctl --output export; holdfast events --all --json; holdfast operations --json; holdfast backups --json
holdfast support bundle.tar.gz >&2; tar -x -O -f bundle.tar.gz; rm bundle.tar.gz; cat /proc/mounts; ls -lR /mnt/holdfast`
		// Only the count crosses the network, and the word is an argument of no process whose name the journal could have.
		found := host.run(t, "{ "+records+"; } >records; grep -c -a -f - records <<<"+secretWord+" || true; wc -c records")
		require.Regexp(t, `(?m)^0$`, found)
	})
	log, err := os.ReadFile(s.file("w.log"))
	require.NoError(t, err)
	require.NotContains(t, string(log), secretWord)
}

// outliveShare checks that the hosts answer while a server is off, and that they can let go of its share.
func (s maintainedSite) outliveShare(t *testing.T, destination string) {
	s.onBoth(t, func(t *testing.T, host *server) {
		// This leaves a request waiting for the server.
		host.run(t, "timeout 1m holdfast backups || true")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		status := readStatus(host.ssh(ctx, "holdfast status --json"))
		require.True(t, status.Redundant, "%+v", status)
	})
	s.holdfast(t, "destination remove "+destination+" --when-ready")
	s.onBoth(t, func(t *testing.T, host *server) { host.await(t, "! grep /mnt/holdfast/"+destination+" /proc/mounts") })
	s.awaitHealth(t)
}
