package operate

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/testbed/daemontest"
)

// TestEditedConfiguration: protect refuses a changed file, and the steps that it names apply the change and keep the data.
func TestEditedConfiguration(t *testing.T) { daemontest.Virtual(t, testEditedConfiguration) }

func testEditedConfiguration(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	g.writes(g.A, "B", diskBlocks)
	succeeds(t, g.A, "protect", "db", "ha", "--from", g.config)

	data := g.A.Image("data")
	g.fill(data, "D", diskBlocks)
	text, err := os.ReadFile(g.config)
	require.NoError(t, err)
	text = append(text, "memory = 2\nvif = [ 'bridge=br1' ]\ndisk += [ '"+data+",raw,xvdb,rw' ]\n"...)
	require.NoError(t, os.WriteFile(g.config, text, 0o600))
	require.Contains(t, isRefused(t, g.A, "protect", "db", "ft", "--from", g.config), "differs in disk, memory and vif")
	require.Contains(t, isRefused(t, g.A, "protect", "db", "ha", "--from", g.config), "holdfast config db --from FILE")

	require.Contains(t, isRefused(t, g.B, "config", "db", "--from", g.config), "on the host where the VM runs")
	require.Contains(t, succeeds(t, g.A, "config", "db", "--from", g.config), "add disk xvdb; memory from 1 to 2 MiB; add NIC 0")
	succeeds(t, g.A, "stop", "db")
	require.Contains(t, isRefused(t, g.B, "start", "db"), "only a can check")
	succeeds(t, g.A, "start", "db")
	succeeds(t, g.A, "protect", "db", "ha", "--from", g.config)
	created, err := xlcfg.Parse(g.A.Host.Config("db"))
	require.NoError(t, err)
	require.EqualValues(t, 2, created.MaxMemoryMiB())
	require.Len(t, created.NICs(), 1)
	require.Len(t, created.Disks(), 2)
	require.Equal(t, blocks{"B": diskBlocks}, g.reads(g.A))

	g.A.PowerOff()
	awaitGuestOn(g.B)
	require.Equal(t, blocks{"D": diskBlocks}, g.readsDisk(g.B, "xvdb"), "the new disk has brought its data")
}

// TestWarningOutlastsTheWait: a command that waits for its goal prints another text than the daemon's answer, but keeps the warning.
func TestWarningOutlastsTheWait(t *testing.T) { daemontest.Virtual(t, testWarningOutlastsTheWait) }

func testWarningOutlastsTheWait(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	var out strings.Builder
	o := submission{asking: asking{Terminal: Terminal{Out: &out, Err: io.Discard, Now: time.Now, Dial: daemontest.Client}, socket: p.A.Socket}, whenReady: true}
	command := &v1.Protect{Vm: "db", Level: "ft", Config: "name = 'db'; type = 'pvh'; memory = 2", ConfigIsDefault: true}
	require.NoError(t, o.submit(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: command}}))
	require.Contains(t, out.String(), "db is redundant at level ft")
	require.Contains(t, out.String(), "the file differs in memory")
}
