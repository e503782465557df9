package operate

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

const refusedNamesake = " is no longer the one that this command was checked for"

// confirmsLate runs a command on a terminal, confirms it after something else has happened, and demands that it is refused.
func confirmsLate(t *testing.T, m *daemontest.Member, line, name string, meanwhile func()) (screen string) {
	t.Helper()
	var out strings.Builder
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(Commands(Terminal{
		In: slowTypist{meanwhile: meanwhile, answer: name}, Out: &out, Err: &out, Watched: true, Now: time.Now, Dial: daemontest.Client,
	})...)
	root.SetArgs(append(strings.Fields(line), "--socket", m.Socket))
	require.Equal(t, &Exit{Code: exitRefused}, root.ExecuteContext(t.Context()), out.String())
	return out.String()
}

func createStopped(t *testing.T, m *daemontest.Member, vm string) {
	succeeds(t, m, "create", vm, "--disk", "2M", "--disk", "1M", "--memory", "64M", "--level", "ha", "--when-ready")
	succeeds(t, m, "stop", vm)
}

func TestConfirmationIsNotForAnotherVMOfTheName(t *testing.T) {
	for _, line := range []string{"delete app", "forget app", "config app --remove-disk xvdb", "snapshot delete app --all"} {
		daemontest.RunVirtual(t, line, func(t *testing.T) {
			p := daemontest.Start(t)
			createStopped(t, p.A, "first")
			createStopped(t, p.A, "app")
			screen := confirmsLate(t, p.W, line, "app", func() {
				// The new VM gets the lower number, with which its generations do not continue those of the old one.
				succeeds(t, p.A, "delete", "first", "--confirm", "first")
				succeeds(t, p.A, "delete", "app", "--confirm", "app")
				createStopped(t, p.A, "app")
			})
			require.Contains(t, screen, "The VM app"+refusedNamesake)
			require.Len(t, p.A.Status().Vms, 1)
		})
	}
}

func TestConfirmationIsNotForAnotherSnapshotOfTheName(t *testing.T) {
	for _, line := range []string{"snapshot delete app monday", "snapshot revert app monday"} {
		daemontest.RunVirtual(t, line, func(t *testing.T) {
			p := daemontest.Start(t)
			createStopped(t, p.A, "app")
			succeeds(t, p.A, "snapshot", "take", "app", "monday")
			screen := confirmsLate(t, p.W, line, "app", func() {
				succeeds(t, p.A, "snapshot", "delete", "app", "monday", "--confirm", "app")
				succeeds(t, p.A, "snapshot", "take", "app", "monday")
			})
			require.Contains(t, screen, "The snapshot monday"+refusedNamesake)
			require.Len(t, find(p.A.Status(), "app").Snapshots, 1)
		})
	}
}

func TestConfirmationIsNotForAnotherBackupOfTheName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder, g := acceptedFolder(t, t.TempDir()), createdGuest(t, "ha")
		backUp := func() { succeeds(t, g.A, "backup", "db", filepath.Join(folder, "db.tar")) }
		backUp()
		allowRoot(folder, g.A)
		awaitDB(g.A, v1.VM_REDUNDANT)
		succeeds(t, g.A, "destination", "add", "nas", folder, "--when-ready")
		for _, vm := range []string{"db", "copy"} {
			screen := confirmsLate(t, g.W, "restore "+vm+" db.tar --from nas", vm, func() {
				time.Sleep(time.Minute) // so that it is of another instant
				backUp()
			})
			require.Contains(t, screen, "The backup db.tar"+refusedNamesake)
		}
	})
}

func TestConfirmationIsNotForAnotherDiskOfTheName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		createStopped(t, p.A, "app")
		succeeds(t, p.A, "start", "app")
		screen := confirmsLate(t, p.A, "config app --remove-disk xvdb", "app", func() {
			succeeds(t, p.A, "config", "app", "--remove-disk", "xvdb", "--confirm", "app", "--restart", "--when-ready")
			succeeds(t, p.A, "config", "app", "--add-disk", "1M", "--restart", "--when-ready")
		})
		require.Contains(t, screen, "The set of disks of app"+refusedNamesake)
	})
}

func TestRequestIsNotForAnotherMemberOfTheName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		maintain := func(member string, identities map[string]string) *v1.DoResponse {
			r := &v1.DoRequest{DryRun: true, Identities: identities, Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: member}}}
			answer, err := daemontest.Client(p.W.Socket).Do(t.Context(), connect.NewRequest(r))
			require.NoError(t, err)
			return answer.Msg
		}
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Majority })
		a, b := maintain("a", nil).Identities, maintain("b", nil).Identities
		require.NotContains(t, maintain("a", a).Text, refusedNamesake)
		require.Contains(t, maintain("a", map[string]string{"the member a": b["the member b"]}).Text, "The member a"+refusedNamesake)
	})
}
