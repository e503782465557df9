package operate

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/daemontest"
)

func operationsOn(t *testing.T, m *daemontest.Member) []*v1.Operation {
	var out bytes.Buffer
	stderr, code := run(t.Context(), &out, m.Socket, "operations", "--json")
	require.Zero(t, code, stderr)
	var list v1.ListOperationsResponse
	require.NoError(t, protojson.Unmarshal(out.Bytes(), &list))
	return list.Operations
}

// awaitOperation returns the newest operation of a command, once a member lists it in a state.
func awaitOperation(t *testing.T, m *daemontest.Member, command string, state v1.Operation_State) (newest *v1.Operation) {
	t.Helper()
	for began := time.Now(); newest.GetState() != state; time.Sleep(250 * time.Millisecond) {
		require.Less(t, time.Since(began), time.Minute, "%s is not %v on %s: %v", command, state, m.Name(), newest)
		for _, op := range operationsOn(t, m) {
			if op.Command == command {
				newest = op
				break
			}
		}
	}
	return newest
}

// blockedMaintenance has b own an operation that waits for a person: an unprotected VM keeps a from being emptied.
func blockedMaintenance(t *testing.T) (*daemontest.Pool, *v1.Operation) {
	p := daemontest.Start(t)
	p.A.Protect("db", "none")
	_, stderr, code := holdfast(t, p.B.Socket, "maintain", "a", "--within", "5s")
	require.Equal(t, exitUnfinished, code)
	require.Contains(t, stderr, "Do not switch a off")
	return p, awaitOperation(t, p.W, "maintain", v1.Operation_RUNNING)
}

func TestOperationOutlastsItsClientAndEndsWithItsEffect(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, op := blockedMaintenance(t)
		require.Equal(t, []string{"root", "a", "b", "MOVING"}, []string{op.Author, op.Member, op.Owner, op.Code})
		view, err := api.ServiceClient(daemontest.Client(p.A.Socket), rpc.NewWatchClient).Poll(t.Context(), connect.NewRequest(&v1.PollRequest{}))
		require.NoError(t, err)
		require.Equal(t, op.Id, view.Msg.Snapshot.Operations[0].Id)
		require.Contains(t, isRefused(t, p.W, "cancel", op.Id), "holdfast resume a")

		succeeds(t, p.A, "stop", "db")
		awaitOperation(t, p.W, "maintain", v1.Operation_SUCCEEDED)
		require.Regexp(t, op.Id+" .* root +put a into maintenance +succeeded", succeeds(t, p.A, "operations", "a"))
		require.NotContains(t, succeeds(t, p.A, "operations", "db"), "maintenance")
		require.Contains(t, isRefused(t, p.W, "cancel", op.Id), "is not running")
		for _, command := range []string{"cancel", "operations"} {
			_, _, code := holdfast(t, p.W.Socket, command, "nothing")
			require.Equal(t, exitUsage, code)
		}
	})
}

func TestOperationIsSuperseded(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, _ := blockedMaintenance(t)
		succeeds(t, p.A, "resume", "a")
		require.Equal(t, "SUPERSEDED", awaitOperation(t, p.W, "maintain", v1.Operation_CANCELLED).Code)
	})
}

func TestOperationLosesItsOwner(t *testing.T) {
	daemontest.RunVirtual(t, "restart", func(t *testing.T) {
		p, _ := blockedMaintenance(t)
		restart(p.B)
		for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
			require.Contains(t, awaitOperation(t, m, "maintain", v1.Operation_NOT_KNOWN).Text, "The daemon of b")
		}
	})
	daemontest.RunVirtual(t, "power cut", func(t *testing.T) {
		p, op := blockedMaintenance(t)
		off := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			p.B.PowerOff()
			close(off)
		})
		defer func() { <-off }()
		client := api.ServiceClient(daemontest.Client(p.W.Socket), rpc.NewOperationsClient)
		r, err := client.Wait(t.Context(), connect.NewRequest(&v1.WaitOperationRequest{Id: op.Id, Revision: op.Revision}))
		require.NoError(t, err)
		require.Equal(t, v1.Operation_NOT_KNOWN, r.Msg.Operation.State)
	})
}

// A caller who does not wait gets the ID of the move itself, and not that of a request for one.
func TestOperationOfAMoveEndsWhenTheGuestRuns(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "ha")
		p.W.Await(stateOfVM("db", v1.VM_REDUNDANT, "a"))
		var answer v1.DoResponse
		require.NoError(t, protojson.Unmarshal([]byte(succeeds(t, p.W, "migrate", "db", "--no-wait", "--json")), &answer))
		client := api.ServiceClient(daemontest.Client(p.B.Socket), rpc.NewOperationsClient)
		op := &v1.Operation{State: v1.Operation_RUNNING}
		for op.State == v1.Operation_RUNNING {
			r, err := client.Wait(t.Context(), connect.NewRequest(&v1.WaitOperationRequest{Id: answer.OperationId, Revision: op.Revision}))
			require.NoError(t, err)
			op = r.Msg.Operation
		}
		require.Equal(t, v1.Operation_SUCCEEDED, op.State)
		require.Equal(t, "b", find(p.B.Status(), "db").RunsOn)
		succeeds(t, p.B, "reboot", "db", "--hard")
	})
}

// However a backup ends while its reader hangs, the next one can begin at once.
func TestOperationOfAHangingBackup(t *testing.T) {
	for _, end := range []string{"cancel", "Ctrl-C", "stop"} {
		daemontest.RunVirtual(t, end, func(t *testing.T) {
			p := twoDiskGuest(t, "ha")
			b := startBackup(t, p.B, "-")
			<-b.begun
			op := awaitOperation(t, p.W, "backup", v1.Operation_RUNNING)
			require.Contains(t, isRefused(t, p.A, "backup", "db", os.DevNull), "holdfast cancel "+op.Id)
			switch end {
			case "cancel":
				require.Contains(t, succeeds(t, p.W, "cancel", op.Id), "cancelled")
				require.Contains(t, succeeds(t, p.A, "events"), "root cancelled operation "+op.Id)
			case "Ctrl-C":
				b.cancel()
				<-b.ended
				awaitOperation(t, p.W, "backup", v1.Operation_FAILED)
			case "stop":
				succeeds(t, p.A, "stop", "db", "--timeout", "0s")
				awaitOperation(t, p.W, "backup", v1.Operation_FAILED)
			}
			succeeds(t, p.A, "backup", "db", os.DevNull)
			_, code := b.finish()
			require.NotZero(t, code)
		})
	}
}

func TestOperationOfAHangingRestore(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, logIn := remotePool(t)
		p.A.ProtectDisk("files", "ha", 1<<20)
		p.A.Await(stateOfVM("files", v1.VM_REDUNDANT, "a"))
		path := filepath.Join(t.TempDir(), "files.tar")
		succeeds(t, p.A, "backup", "files", path)
		succeeds(t, p.A, "stop", "files")
		backup, err := os.ReadFile(path)
		require.NoError(t, err)

		hanging, sender := io.Pipe()
		defer sender.Close()
		request := &v1.DoRequest{Confirm: "files", Expect: find(p.A.Status(), "files").Revision}
		request.Order = &v1.DoRequest_Restore{Restore: &v1.Restore{Vm: "files"}}
		answered := make(chan *v1.DoResponse, 1)
		go func() {
			body := io.MultiReader(bytes.NewReader(backup[:len(backup)-1024]), hanging)
			answer, _ := daemontest.Client(p.A.Socket).(api.TransferClient).Upload(t.Context(), request, body)
			answered <- answer
		}()
		op := awaitOperation(t, p.B, "restore", v1.Operation_RUNNING)
		logIn("night-shift", "operator").expect(exitRefused, "requires the role admin", "cancel", op.Id)
		require.Contains(t, succeeds(t, p.A, "events", "--all"), "the cancellation of operation "+op.Id)
		succeeds(t, p.B, "cancel", op.Id)
		require.Contains(t, (<-answered).GetText(), "cancelled")

		succeeds(t, p.A, "restore", "files", path, "--confirm", "files")
		require.Equal(t, 2, strings.Count(succeeds(t, p.B, "operations"), "restore files from"), "each restore has one record")
	})
}

func TestOperationOfAnImport(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		vm := &v1.Import{Vm: "db", Level: "ha", Config: "memory = 1", Disks: []*v1.ImportDisk{{Name: "xvda", Bytes: 1 << 20}}}
		do := func() *v1.DoResponse {
			r, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_ImportVm{ImportVm: vm}}))
			require.NoError(t, err)
			require.Equal(t, v1.DoResponse_DONE, r.Msg.State, r.Msg.Text)
			return r.Msg
		}
		abandoned := do()
		awaitOperation(t, p.W, "import_vm", v1.Operation_RUNNING)
		require.Equal(t, abandoned.OperationId, awaitOperation(t, p.W, "import_vm", v1.Operation_FAILED).Id)

		staged := do()
		vm.Folder = staged.Staged.Folder
		require.Equal(t, staged.OperationId, do().OperationId)
		awaitOperation(t, p.W, "import_vm", v1.Operation_SUCCEEDED)
	})
}

func TestOperationsAreBoundedAndKeepSecrets(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, running := blockedMaintenance(t)
		do := func(r *v1.DoRequest) *v1.DoResponse {
			answer, err := p.A.Daemon.Operators().Do(t.Context(), api.Principal{Name: "root", Role: api.Admin}, r)
			require.NoError(t, err)
			return answer
		}
		for range 220 {
			do(&v1.DoRequest{Order: &v1.DoRequest_Clear{Clear: &v1.Clear{}}})
		}
		time.Sleep(61 * time.Second)
		list := operationsOn(t, p.W)
		require.Len(t, list, 201)
		require.Equal(t, running.Id, list[200].Id, "one that runs is never dropped")

		succeeds(t, p.A, "settings", "mail.password=hunter2")
		protect := &v1.Protect{Vm: "db", Level: "ha", Config: "name = 'db'; memory = 1; hunter2 = 1", ConfigIsDefault: true}
		require.Contains(t, do(&v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: protect}}).Warning, "hunter2")
		awaitOperation(t, p.W, "protect", v1.Operation_SUCCEEDED)
		for _, op := range operationsOn(t, p.W) {
			require.NotContains(t, op.String(), "hunter2")
		}
	})
}
