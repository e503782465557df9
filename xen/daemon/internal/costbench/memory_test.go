package costbench

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon/daemontest"
	"holdfast/xen/internal/testbed/tools"
)

var (
	memoryVMs = flag.Int("memory-vms", 200, "VMs in the row memory")
	extentMiB = flag.Int64("extent-mib", 0, "size of the extents in the rows size and memory; 0: the usual one. Larger ones shorten resyncs")
)

// measureMemory gives a pool many VMs with disks of 20 GiB at level ha. It fails if a daemon has ever had 1 GiB resident.
func measureMemory(b *testing.B) {
	b.Setenv("TMPDIR", tools.XFS(b, int64(3**memoryVMs+10)*smallDisk))
	b.Setenv(extentVariable, fmt.Sprint(*extentMiB*mib))
	p := daemontest.StartServers(b)
	report := func(when string) {
		for _, m := range []*daemontest.Member{p.A, p.B} {
			peak := procValue(b, m, "status", "VmHWM") * 1024
			printRow("memory/"+when+", on "+m.Name(), fmt.Sprintf("%.0f MiB", peak/mib), nil)
			require.Less(b, peak, float64(gib))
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
