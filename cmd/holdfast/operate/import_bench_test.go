package operate

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/cmd/holdfast/internal/vmsource/exporttest"
	"holdfast/xen/daemon/daemontest"
)

// writeBenchmarkDisk writes disk.raw, and the members of its XVA. A third of it is holes, and its data compresses to about half.
func writeBenchmarkDisk(b *testing.B, folder string, mib int) {
	f, err := os.Create(filepath.Join(folder, "disk.raw"))
	require.NoError(b, err)
	defer f.Close()
	require.NoError(b, os.Mkdir(filepath.Join(folder, "Ref:10"), 0o700))
	save := func(members ...exporttest.Member) {
		for _, m := range members {
			require.NoError(b, os.WriteFile(filepath.Join(folder, m.Name), m.Content, 0o600))
		}
	}
	save(exporttest.Metadata([]int{mib << 20}, nil), exporttest.Descriptor(mib<<20))
	random, chunk := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
	for i := range mib {
		if i >= mib/3 && i < 2*mib/3 {
			continue
		}
		for at := 0; at < len(chunk); at += 128 {
			_, _ = random.Read(chunk[at : at+64])
		}
		_, err := f.WriteAt(chunk, int64(i)<<20)
		require.NoError(b, err)
		save(exporttest.Chunk("Ref:10", i, chunk, false)...)
	}
}

// BenchmarkImport runs the program against a daemon, until the disk is durable and the pool has accepted the VM, and qemu-img convert on
// the same data. For an XVA, which qemu-img cannot read, that is a qcow2 image. It reports the ratio of the speeds, with and without a
// flush by qemu-img. The peak memory is an upper bound, because Linux counts the benchmark's own up to the exec.
func BenchmarkImport(b *testing.B) {
	const mib = 768
	folder := b.TempDir()
	exporttest.Run(b, "..", "go", "build", "-tags", "nolab", "-o", filepath.Join(folder, "holdfast"))
	writeBenchmarkDisk(b, folder, mib)
	for _, command := range []string{
		"qemu-img convert -f raw -O qcow2 disk.raw disk.qcow2", "qemu-img convert -f raw -O vmdk -o subformat=streamOptimized disk.raw disk.vmdk",
		"sha256sum --tag disk.vmdk > mail.mf", "tar cf disk.ova mail.ovf mail.mf disk.vmdk", "tar cf disk.xva --sort=name ova.xml Ref:10", "sync",
	} {
		exporttest.Run(b, folder, "qemu-img", "--version")
		exporttest.Run(b, folder, "sh", "-c", command)
	}
	timed := func(b *testing.B, program string, args ...string) (took time.Duration, peakKiB int64) {
		cmd, start := exec.Command(program, args...), time.Now()
		cmd.Dir = folder
		out, err := cmd.CombinedOutput()
		require.NoError(b, err, string(out))
		return time.Since(start), int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
	}
	for _, c := range [][2]string{{"xva", "qcow2"}, {"ova", "vmdk"}, {"qcow2", "qcow2"}} {
		b.Run(c[0], func(b *testing.B) {
			p := daemontest.Start(b)
			convert := func(cache string) time.Duration {
				took, _ := timed(b, "qemu-img", "convert", "-t", cache, "-f", c[1], "-O", "raw", "disk."+c[1], "out.raw")
				require.NoError(b, os.Remove(filepath.Join(folder, "out.raw")))
				syscall.Sync()
				return took
			}
			var own, flushed, unflushed time.Duration
			var peakKiB int64
			for i := 0; b.Loop(); i++ {
				flushed, unflushed = flushed+convert("writeback"), unflushed+convert("unsafe")
				args := strings.Fields(fmt.Sprintf("import disk.%s --name vm%d --mac new --memory 1M --level none --no-wait --socket", c[0], i))
				took, kib := timed(b, "./holdfast", append(args, p.A.Socket)...)
				own, peakKiB = own+took, max(peakKiB, kib)
			}
			b.ReportMetric(float64(own)/float64(b.N), "ns/op")
			b.ReportMetric(flushed.Seconds()/own.Seconds(), "of-qemu-img")
			b.ReportMetric(unflushed.Seconds()/own.Seconds(), "of-qemu-img-unflushed")
			b.ReportMetric(float64(peakKiB)/1024, "peak-MiB")
		})
	}
}
