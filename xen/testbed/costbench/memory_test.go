package costbench

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/tools"
)

var (
	memoryVMs = flag.Int("memory-vms", 200, "VMs in the row memory")
	extentMiB = flag.Int64("extent-mib", 0, "size of the extents in the rows size and memory; 0: the usual one. Larger ones shorten resyncs")
)

// ringBytes returns the size of a member's rings of recent checksums. They take memory in /run even before the daemon has touched them.
func ringBytes(b *testing.B, m *daemontest.Member) (bytes float64) {
	paths, err := filepath.Glob(filepath.Join(filepath.Dir(m.Disk("vm0")), "*.checksums"))
	require.NoError(b, err)
	require.Len(b, paths, *memoryVMs)
	for _, path := range paths {
		info, err := os.Stat(path)
		require.NoError(b, err)
		bytes += float64(info.Size())
	}
	return bytes
}

// measureMemory gives a pool many VMs with disks of 20 GiB at level ha. It fails if a daemon has ever had 1 GiB resident,
// together with its rings.
func measureMemory(b *testing.B) {
	b.Setenv("TMPDIR", tools.XFS(b, int64(3**memoryVMs+10)*smallDisk))
	b.Setenv(extentVariable, fmt.Sprint(*extentMiB*mib))
	b.Setenv(bootVariable, "first")
	p := daemontest.StartServers(b)
	report := func(when string) {
		for _, m := range []*daemontest.Member{p.A, p.B} {
			peak := procValue(b, m, "status", "VmHWM") * 1024
			rings := ringBytes(b, m)
			printRow("memory/"+when+", on "+m.Name(), fmt.Sprintf("%.0f + %.0f MiB", peak/mib, rings/mib), nil)
			require.Less(b, peak+rings, float64(gib))
		}
	}
	for i := range *memoryVMs {
		p.A.ProtectDisk(fmt.Sprint("vm", i), "ha", smallDisk)
		if (i+1)%20 != 0 && i+1 != *memoryVMs { // in batches, because the status takes long while all of them resync
			continue
		}
		require.Eventually(b, func() bool {
			vms := p.W.Status().GetVms()
			return len(vms) == i+1 && !slices.ContainsFunc(vms, func(vm *v1.VM) bool { return !isRedundant(vm) })
		}, 30*time.Minute, 5*time.Second)
	}
	report("idle")

	// Each write needs a page of checksums and one of digests, so together they need 400 MiB with 200 VMs.
	const writes, stride = 256, 4 * mib
	for i := range *memoryVMs {
		d := dial(b, p.A.Disk(fmt.Sprint("vm", i)), smallDisk)
		for at := range int64(writes) {
			require.NoError(b, d.Write(at*stride+block, noise[:block]))
		}
		require.NoError(b, d.Close())
	}
	report("after scattered writes")
	b.ReportMetric(0, "ns/op")
}
