package operate

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

func setCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	keys, help := api.Settings(&v1.Set{})
	cmd := &cobra.Command{
		Use: "set NAME KEY=VALUE...", Short: "Change a setting of a VM, host or group",
		Long: `Changes settings of a VM, host or group. VMs keep running. The keys of one command change together or not at all.
The value default removes a key. "holdfast status VM" shows the latency target and the checkpoint method, and
"holdfast policies" the rest.` + help,
		Example: "  holdfast set db latency-target=20ms\n  holdfast set a site=north\n  holdfast set db group=clinic start-order=1\n" +
			"  holdfast set clinic level=ft second=other-site",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return fmt.Errorf("set takes a VM and a setting, or a host or group and a setting: holdfast %s", cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			s := &v1.Set{Name: args[0]}
			var settings []assignment
			for _, key := range keys {
				settings = append(settings, assignment{key, func(value string) error { return api.PutSetting(s, key, value) }})
			}
			if err := assign(args[1:], settings...); err != nil {
				return err
			}
			return o.changePolicies(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Set{Set: s}})
		},
	}
	o.flags(cmd)
	return cmd
}

// assignment is a key that a command takes, and what reads its value.
type assignment struct {
	key   string
	parse func(value string) error
}

// assign reads arguments of the form KEY=VALUE. The daemon checks the ranges of the values.
func assign(args []string, settings ...assignment) error {
	var keys []string
	parsers, given := map[string]func(string) error{}, map[string]bool{}
	for _, s := range settings {
		keys, parsers[s.key] = append(keys, s.key), s.parse
	}
	for _, arg := range args {
		key, value, found := strings.Cut(arg, "=")
		switch {
		case parsers[key] == nil:
			return fmt.Errorf("there is no setting %q; use %s", key, strings.Join(keys, ", "))
		case !found:
			return fmt.Errorf("%s needs a value: %[1]s=VALUE", key)
		case given[key]:
			return fmt.Errorf("%s is given twice", key)
		}
		given[key] = true
		if err := parsers[key](value); err != nil {
			return fmt.Errorf("%q is not valid for %s; %w", value, key, err)
		}
	}
	return nil
}
