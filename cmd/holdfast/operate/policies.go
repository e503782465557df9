package operate

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/unitflag"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

func policiesCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	cmd := &cobra.Command{
		Use: "policies", Short: "Show the policies, as a file that apply accepts",
		Long: `Prints all policies as a TOML file for "holdfast apply". Comments at its end show how much memory each host has
committed, and the rules that do not hold.`,
		Example: "  holdfast policies > policies.toml",
		Args:    names(0, "no name"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := a.status(cmd.Context())
			switch {
			case err != nil:
				return err
			case a.json:
				err = a.printJSON(cmp.Or(s.Policies, &v1.Policies{}))
			default:
				a.printPolicies(s)
			}
			if err == nil && !s.Majority {
				return &Exit{exitNoAnswer, s.By + " has no quorum, so these policies may be outdated"}
			}
			return err
		},
	}
	a.flags(cmd)
	return cmd
}

func (a *asking) printPolicies(s *v1.StatusResponse) {
	fmt.Fprint(a.Out, cmp.Or(s.Policies.GetFile(), "# No policies are set.\n"))
	var comments []string
	for _, m := range s.Members {
		if m.CapacityBytes != 0 {
			comments = append(comments, fmt.Sprintf("%s: %d of %d MiB used or reserved", m.Name, m.CommittedBytes>>20, m.CapacityBytes>>20))
		}
	}
	for _, rule := range s.BrokenRules {
		comments = append(comments, "Broken: "+rule)
	}
	if len(comments) > 0 {
		fmt.Fprintf(a.Out, "\n# %s\n", strings.Join(comments, "\n# "))
	}
}

// printSites adds a table for the members that have a site or a capacity.
func (a *asking) printSites(members []*v1.Member) {
	rows := [][]string{{"MEMBER", "SITE", "USED OR RESERVED FOR VMS"}}
	for _, m := range members {
		committed := "-"
		if m.CapacityBytes != 0 {
			committed = units.Size(m.CommittedBytes) + " of " + units.Size(m.CapacityBytes)
		}
		if m.Site != "" || m.CapacityBytes != 0 {
			rows = append(rows, []string{m.Name, cmp.Or(m.Site, "-"), committed})
		}
	}
	a.table(rows)
}

func apartCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	apart := &v1.Apart{}
	cmd := &cobra.Command{
		Use: "apart VM VM...", Short: "Keep VMs on different hosts",
		Long: `Keeps VMs from running on the same host. A failover may still bring them together. The pool then migrates one live
as soon as it can, and "holdfast status" shows the broken rule until then.`,
		Example: "  holdfast apart dns1 dns2\n  holdfast apart dns1 dns2 --remove",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return fmt.Errorf("apart takes at least two VMs: holdfast %s", cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			apart.Vms = args
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Apart{Apart: apart}})
		},
	}
	o.flags(cmd)
	cmd.Flags().BoolVar(&apart.Copies, "copies", false, "keep their second copies apart too, so that no failover brings them together")
	cmd.Flags().BoolVar(&apart.Remove, "remove", false, "remove the rule for these VMs")
	return cmd
}

func placeCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	place := &v1.Place{}
	cmd := &cobra.Command{
		Use: "place VM restart|ha|ft|none", Short: "Show on which hosts a new VM fits best",
		Long: `Shows the hosts that the policies choose for a VM that is not in the pool yet, or why there are none. Nothing is changed.
Create the VM on the first host, and protect it there.`,
		Example: "  holdfast place web ha --memory 4G",
		Args:    names(2, "a VM and a level"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			place.Vm = args[0]
			if place.Level, err = api.ParseLevel(args[1]); err != nil {
				return err
			}
			if place.MemoryMib == 0 {
				return fmt.Errorf("place needs the VM's memory: %s", strings.TrimSpace(cmd.Example))
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Place{Place: place}})
		},
	}
	o.flags(cmd)
	unitflag.Memory(cmd.Flags(), &place.MemoryMib, 0, "the VM's memory, such as 4G, or a number of MiB")
	cmd.Flags().Uint32Var(&place.Vcpus, "vcpus", 1, "the number of its virtual processors")
	return cmd
}
