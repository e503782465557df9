//go:build browser

package browser

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestDeleteIsNotConfirmedForAnotherVMOfTheName(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	a := p.Member("a")
	// stopped waits until a VM is off, and returns its revision.
	stopped := func(name string) (revision string) {
		require.NoError(t, a.Await(t.Context(), func(s *v1.StatusResponse) bool {
			return slices.ContainsFunc(s.Vms, func(vm *v1.VM) bool {
				revision = vm.Revision
				return vm.Name == name && vm.State == v1.VM_OFF
			})
		}))
		return revision
	}
	createStopped := func(name string) {
		create := &v1.CreateVM{Vm: name, MemoryMib: 64, DiskBytes: []uint64{1 << 20}, Level: "none", On: "a"}
		require.NoError(t, a.Do(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_CreateVm{CreateVm: create}}))
		stop := &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: name}}
		require.NoError(t, a.Do(t.Context(), &v1.DoRequest{Order: stop, ShutdownSeconds: new(uint32)}))
		stopped(name)
	}
	remove := func(name string) {
		order := &v1.DoRequest_DeleteVm{DeleteVm: &v1.AboutVM{Vm: name}}
		require.NoError(t, a.Do(t.Context(), &v1.DoRequest{Order: order, Confirm: name, Expect: stopped(name)}))
	}
	createStopped("first")
	createStopped("app")

	b := logIn(t, p)
	b.ExpectNetworkErrors("status of 404") // the page asks for the charts of the VM while there is none
	b.Visit("#/vm/app")
	b.Click(`[data-action=delete]`)
	b.SeeText(dialog("ready"), "ALL ITS DATA")
	b.Click(`input[name=confirm]`)
	b.Press("app")

	// The new VM gets the lower number, with which its generations do not continue those of the old one.
	remove("first")
	remove("app")
	createStopped("app")
	b.Click(dialog("ready") + ` [data-action=confirm]`)
	b.SeeText(dialog("refused"), "The VM app is no longer the one")
	stopped("app")
}
