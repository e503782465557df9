package operate

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/convert/exporttest"
	"holdfast/xen/testbed/daemontest"
)

// BenchmarkBackup runs the program against a daemon until the backup of a running VM is durable, and qemu-img convert on the same
// disk, a third of which is holes. It reports the ratio of the speeds, with and without a flush by qemu-img. The daemons' peak memory
// is that of this process, which has all three. The command's is an upper bound, because Linux counts this process up to the exec.
func BenchmarkBackup(b *testing.B) {
	const mib = 768
	folder := b.TempDir()
	exporttest.Run(b, folder, "qemu-img", "--version")
	exporttest.Run(b, "..", "go", "build", "-tags", "nolab", "-o", filepath.Join(folder, "holdfast"))
	p := daemontest.Start(b)
	p.A.ProtectDisk("db", "none", mib<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_UNPROTECTED })
	guest, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(b, err)
	defer guest.Close()
	random, chunk := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
	for i := range int64(mib) {
		if i < mib/3 || i >= 2*mib/3 { // through the daemon, so that the backup has checksums to verify
			_, _ = random.Read(chunk)
			require.NoError(b, guest.Write(i<<20, chunk))
		}
	}
	require.NoError(b, guest.Flush())

	out := filepath.Join(folder, "out")
	timed := func(program string, args ...string) (took time.Duration, peakKiB int64) {
		cmd, start := exec.Command(program, append(args, out)...), time.Now()
		text, err := cmd.CombinedOutput()
		took = time.Since(start)
		require.NoError(b, err, string(text))
		require.NoError(b, os.Remove(out))
		syscall.Sync()
		return took, int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
	}
	convert := func(cache string) time.Duration {
		took, _ := timed("qemu-img", "convert", "-t", cache, "-f", "raw", "-O", "raw", p.A.Image("db"))
		return took
	}
	var own, flushed, unflushed time.Duration
	var peakKiB int64
	for b.Loop() {
		flushed, unflushed = flushed+convert("writeback"), unflushed+convert("unsafe")
		took, kib := timed(filepath.Join(folder, "holdfast"), "backup", "--socket", p.A.Socket, "db")
		own, peakKiB = own+took, max(peakKiB, kib)
	}
	var self syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &self))
	b.ReportMetric(float64(own)/float64(b.N), "ns/op")
	b.ReportMetric(flushed.Seconds()/own.Seconds(), "of-qemu-img")
	b.ReportMetric(unflushed.Seconds()/own.Seconds(), "of-qemu-img-unflushed")
	b.ReportMetric(float64(peakKiB)/1024, "command-peak-MiB")
	b.ReportMetric(float64(self.Maxrss)/1024, "daemons-peak-MiB")
}
