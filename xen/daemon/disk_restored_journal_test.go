package daemon_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// cutWithJournalOnA cuts the power of both hosts while a, which has the guest's own device, is the secondary. Its journal has a write
// to rottenAt.
func cutWithJournalOnA(t *testing.T) *cutVM {
	v := newCutVM(t, "ft")
	submit(t, v.A, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db"}}})
	v.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_REDUNDANT })
	v.write(v.B, "db", rottenAt, blockBytes)
	require.NoError(t, dialDisk(t, v.B).Flush())
	time.Sleep(3 * time.Second) // for the checkpoint
	v.cut(v.A, v.B)
	return v
}

func TestJournalOnAGuestsOwnDevice(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "a power cut needs neither space nor an operator", func(t *testing.T) {
		v := cutWithJournalOnA(t)
		v.useUpSpace(v.A)
		v.A.PowerOn()
		v.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "a" && s.Vms[0].State == v1.VM_ONE_COPY })
		v.requireDisks(v.A)
	})
	daemontest.RunVirtual(t, "a later write is saved, and no guest boots from the mixture", func(t *testing.T) {
		v := cutWithJournalOnA(t)
		free := v.useUpSpace(v.A)
		v.overwrite(v.a, rottenAt, newerBlock)
		v.A.PowerOn()
		v.W.AwaitToDo("VERSIONS_UNSAVED", "db", "a")
		time.Sleep(time.Minute)
		v.W.AwaitToDo("VERSIONS_UNSAVED", "db", "a")
		requireStored(t, v.a, rottenAt, newerBlock)

		free()
		time.Sleep(time.Minute)
		saved, _ := v.savedOnA()
		require.Equal(t, newerBlock, saved["8192"])
		require.NotEqual(t, "a", v.W.Status().Vms[0].RunsOn)

		v.B.PowerOn()
		v.settle()
		v.requireDisks(v.B)
		v.requireNoToDo()
	})
}
