package operate

import (
	"cmp"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/base/units"
)

func hostShowCommand(t Terminal) *cobra.Command {
	a, asked := asking{Terminal: t}, &v1.ListMachinesRequest{}
	cmd := &cobra.Command{
		Use: "show [MEMBER]", Short: "List the members' pending updates, or one member's packages, disks and NICs",
		Args: namesBetween(0, 1, "at most one member"),
		RunE: func(cmd *cobra.Command, args []string) error {
			asked.Member = optional(args, 0)
			list, err := api.ServiceClient(a.client(), rpc.NewMachinesClient).List(cmd.Context(), connect.NewRequest(asked))
			switch {
			case err != nil:
				return a.failed(cmd.Context(), err)
			case a.json:
				return a.printJSON(list.Msg)
			}
			a.printMachines(list.Msg.Machines)
			if asked.Member != "" {
				a.printMachine(list.Msg.Machines[0])
			}
			return nil
		},
	}
	a.flags(cmd)
	cmd.Flags().BoolVar(&asked.Refresh, "refresh", false, "fetch the lists of packages first, which otherwise happens daily")
	return cmd
}

func yesOrNo(yes bool) string { return map[bool]string{true: "yes", false: "no"}[yes] }

func (a *asking) printMachines(machines []*v1.Machine) {
	rows := [][]string{{"MEMBER", "UPDATES", "SECURITY", "REBOOT NEEDED", "CHECKED"}}
	var problems []string
	for _, m := range machines {
		if m.Problem != "" {
			problems = append(problems, m.Problem)
			continue
		}
		security, checked := 0, "never"
		for _, u := range m.Updates {
			if u.Security {
				security++
			}
		}
		if m.Refreshed != nil {
			checked = units.Time(m.Refreshed.AsTime())
		}
		rows = append(rows, []string{m.Member, fmt.Sprint(len(m.Updates)), fmt.Sprint(security), yesOrNo(m.RebootNeeded), checked})
		if m.RefreshProblem != "" {
			problems = append(problems, fmt.Sprintf("%s cannot check for updates: %s.", m.Member, m.RefreshProblem))
		}
	}
	a.table(rows)
	for _, problem := range problems {
		fmt.Fprintln(a.Out, problem)
	}
}

func (a *asking) printMachine(m *v1.Machine) {
	updates := [][]string{{"PACKAGE", "INSTALLED", "AVAILABLE", "SECURITY"}}
	for _, u := range m.Updates {
		updates = append(updates, []string{u.Name, cmp.Or(u.Installed, "-"), u.Available, yesOrNo(u.Security)})
	}
	disks := [][]string{{"DISK", "SIZE", "MODEL", "SERIAL NUMBER", "USE", "HEALTH"}}
	for _, d := range m.Disks {
		health := map[v1.PhysicalDisk_Health]string{v1.PhysicalDisk_GOOD: "good", v1.PhysicalDisk_FAILING: "FAILING: " + d.Finding}[d.Health]
		use := cmp.Or(strings.Join(d.Uses, ", "), "unused")
		disks = append(disks, []string{d.Name, units.Size(d.Bytes), cmp.Or(d.Model, "-"), cmp.Or(d.Serial, "-"), use, cmp.Or(health, "not reported")})
	}
	arrays := [][]string{{"ARRAY", "LEVEL", "USE", "DISKS", "STATE"}}
	for _, array := range m.Arrays {
		state := "complete"
		if array.RebuiltPercent != nil {
			state = fmt.Sprintf("being rebuilt, %d %%", *array.RebuiltPercent)
		} else if array.Degraded {
			state = "DEGRADED"
		}
		arrays = append(arrays, []string{array.Name, array.Level, array.Use, strings.Join(array.Disks, ", "), state})
	}
	nics := [][]string{{"NIC", "MAC ADDRESS", "CARRIER", "USE"}}
	for _, nic := range m.Nics {
		nics = append(nics, []string{nic.Name, nic.Mac, yesOrNo(nic.Carrier), cmp.Or(nic.Use, "unused")})
	}
	keys := [][]string{{"SSH KEYS OF ROOT"}}
	for _, key := range m.SshKeys {
		keys = append(keys, []string{key})
	}
	for _, rows := range [][][]string{updates, disks, arrays, nics, keys} {
		a.table(rows)
	}
}
