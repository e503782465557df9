package operate

import (
	"cmp"
	"fmt"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

// printVMResources prints what a VM has, other than its disks.
func (a *asking) printVMResources(v *v1.VM) {
	if v.Vcpus > 0 { // else its configuration is not known
		a.table([][]string{{"MEMORY", "VCPUS", "CPU LOAD"}, vmResources(v)})
	}
	nics := [][]string{{"NIC", "MAC", "BRIDGE", "VLAN"}}
	for _, nic := range v.Nics {
		nics = append(nics, []string{fmt.Sprint(nic.Number), cmp.Or(nic.Mac, "-"), cmp.Or(nic.Bridge, "(default)"), cmp.Or(nic.Vlan, "-")})
	}
	a.table(nics)
	if len(v.Addresses) > 0 {
		a.table([][]string{{"ADDRESSES"}, {strings.Join(v.Addresses, ", ")}})
	}
}

// printHostResources prints what a host has, and what the VMs that run there take of it.
func (a *asking) printHostResources(m *v1.Member, vms []*v1.VM) {
	if m.Role != "host" {
		return
	}
	free := "-"
	if m.DiskFreeBytes != nil {
		free = units.Size(m.GetDiskFreeBytes())
	}
	a.table([][]string{{"CPUS", "CPU LOAD", "DISK FREE"}, {countOrDash(m.Cpus), percentOrDash(m.CpuPercent), free}})
	rows := [][]string{{"VM", "MEMORY", "VCPUS", "CPU LOAD"}}
	for _, v := range vms {
		if host(v) == m.Name {
			rows = append(rows, append([]string{v.Name}, vmResources(v)...))
		}
	}
	a.table(rows)
}

func vmResources(v *v1.VM) []string {
	memory := "-"
	if v.MemoryBytes > 0 {
		memory = units.Size(v.MemoryBytes)
	}
	return []string{memory, countOrDash(v.Vcpus), percentOrDash(v.CpuPercent)}
}

func countOrDash(n uint32) string {
	if n == 0 {
		return "-"
	}
	return fmt.Sprint(n)
}

func percentOrDash(percent *uint32) string {
	if percent == nil {
		return "-"
	}
	return fmt.Sprintf("%d %%", *percent)
}
