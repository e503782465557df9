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

	"holdfast/xen/convert/exporttest"
	"holdfast/xen/testbed/daemontest"
)

// writeBenchmarkDisk writes disk.raw, and passes each MiB of data to chunk. A third of it is holes, and its data compresses to about half.
func writeBenchmarkDisk(b *testing.B, folder string, mib int, chunk func(number int, data []byte)) {
	f, err := os.Create(filepath.Join(folder, "disk.raw"))
	require.NoError(b, err)
	defer f.Close()
	random, data := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
	for i := range mib {
		if i >= mib/3 && i < 2*mib/3 {
			continue
		}
		for at := 0; at < len(data); at += 128 {
			_, _ = random.Read(data[at : at+64])
		}
		_, err := f.WriteAt(data, int64(i)<<20)
		require.NoError(b, err)
		chunk(i, data)
	}
}

// writeBenchmarkExport writes disk.FORMAT, and the same data as an image for qemu-img. It returns the format of that image.
func writeBenchmarkExport(b *testing.B, folder, format string) (image string) {
	const mib = 768
	save := func(members ...exporttest.Member) {
		for _, m := range members {
			require.NoError(b, os.MkdirAll(filepath.Join(folder, filepath.Dir(m.Name)), 0o700))
			require.NoError(b, os.WriteFile(filepath.Join(folder, m.Name), m.Content, 0o600))
		}
	}
	writeBenchmarkDisk(b, folder, mib, func(number int, data []byte) {
		if format == "xva" {
			save(exporttest.Chunk("Ref:10", number, data, false)...)
		}
	})
	image, options, pack := "qcow2", "compat=1.1", "true"
	switch format {
	case "xva":
		save(exporttest.Metadata([]int{mib << 20}, nil))
		pack = "tar cf disk.xva --sort=name ova.xml Ref:10"
	case "ova":
		save(exporttest.Descriptor(mib << 20))
		image, options = "vmdk", "subformat=streamOptimized"
		pack = "sha256sum --tag disk.vmdk > mail.mf && tar cf disk.ova mail.ovf mail.mf disk.vmdk"
	}
	exporttest.Run(b, folder, "qemu-img", "convert", "-f", "raw", "-O", image, "-o", options, "disk.raw", "disk."+image)
	exporttest.Run(b, folder, "sh", "-c", pack)
	require.NoError(b, os.Remove(filepath.Join(folder, "disk.raw")))
	syscall.Sync()
	return image
}

// BenchmarkImport runs the program against a daemon, until the disk is durable and the pool has accepted the VM, and qemu-img convert on
// the same data. For an XVA, which qemu-img cannot read, that is a qcow2 image. It reports the ratio of the speeds, with and without a
// flush by qemu-img. The peak memory is an upper bound, because Linux counts the benchmark's own up to the exec.
func BenchmarkImport(b *testing.B) {
	holdfast := filepath.Join(b.TempDir(), "holdfast")
	exporttest.Run(b, "..", "go", "build", "-tags", "nolab", "-o", holdfast)
	for _, format := range []string{"xva", "ova", "qcow2"} {
		b.Run(format, func(b *testing.B) {
			folder := b.TempDir()
			image := writeBenchmarkExport(b, folder, format)
			timed := func(program string, args ...string) (took time.Duration, peakKiB int64) {
				cmd, start := exec.Command(program, args...), time.Now()
				cmd.Dir = folder
				out, err := cmd.CombinedOutput()
				require.NoError(b, err, string(out))
				return time.Since(start), int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
			}
			p := daemontest.Start(b)
			convert := func(cache string) time.Duration {
				took, _ := timed("qemu-img", "convert", "-t", cache, "-f", image, "-O", "raw", "disk."+image, "out.raw")
				require.NoError(b, os.Remove(filepath.Join(folder, "out.raw")))
				syscall.Sync()
				return took
			}
			var own, flushed, unflushed time.Duration
			var peakKiB int64
			for i := 0; b.Loop(); i++ {
				flushed, unflushed = flushed+convert("writeback"), unflushed+convert("unsafe")
				args := strings.Fields(fmt.Sprintf("import disk.%s --name vm%d --mac new --memory 1M --level none --no-wait --socket", format, i))
				took, kib := timed(holdfast, append(args, p.A.Socket)...)
				own, peakKiB = own+took, max(peakKiB, kib)
			}
			b.ReportMetric(float64(own)/float64(b.N), "ns/op")
			b.ReportMetric(flushed.Seconds()/own.Seconds(), "of-qemu-img")
			b.ReportMetric(unflushed.Seconds()/own.Seconds(), "of-qemu-img-unflushed")
			b.ReportMetric(float64(peakKiB)/1024, "peak-MiB")
		})
	}
}
