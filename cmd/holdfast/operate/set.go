package operate

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

// policyKeys are the keys of set whose values the daemon parses.
var policyKeys = []string{"group", "level", "apart", "second", "balance", "start-order", "start-delay", "start-timeout", "site", "memory", "repair"}

func setCommand(t Terminal) *cobra.Command {
	o := ordering{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "set NAME KEY=VALUE...", Short: "Change a setting of a VM, host or group",
		Long: `Changes settings of a VM, host or group. Guests keep running. The value default removes a setting, and
"holdfast policies" shows them all, except that "holdfast status VM" shows the latency target and the checkpoint method.

For a VM:
  latency-target   How long replies of a VM at level ft may be delayed, from 1ms to 1000ms. A longer time means fewer
                   checkpoints. The default, auto, is the lowest latency that the cost of a checkpoint allows.
  checkpoint-method
                   How the guest of a VM at level ft is stopped for a checkpoint. transparent: from outside, so that it
                   does not notice, and cooperatively where that is not possible. cooperative: it always suspends itself.
  group            The group whose settings it inherits, or none. A group exists as soon as it has a VM.

For a group:
  level            The level of its VMs: restart, ha, ft or none.
  apart            hosts: its VMs run on different hosts. copies: no host has a copy of two of them either.

For a VM or a group:
  second           Where the second copy must be: other-site, same-site or any.
  balance          on: the pool may move the second copy to even out the hosts' memory. The default is off.
  start-order      From 1 to 1000. A VM boots after those with a lower number.
  start-delay      How long later VMs wait after this one has booted. The default is 10s.
  start-timeout    How long later VMs wait for this one to boot. The default is 2m.

For a host, or the witness:
  site             The name of its site.
  memory           How much memory the pool's VMs may take there, such as 60GiB, in place of what is measured.

For a VM, a group or a host:
  repair           Whether it returns to service after a failure: always, never, or auto, which means unless it fails
                   too often. A time such as 24h is auto with that mean time between failures.`,
		Example: "  holdfast set db latency-target=20ms\n  holdfast set a site=north\n  holdfast set db group=clinic start-order=1\n" +
			"  holdfast set clinic level=ft second=other-site",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return fmt.Errorf("set takes a VM and a setting, or a host or group and a setting: holdfast %s", cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			s := &v1.Set{Name: args[0], Policy: map[string]string{}}
			settings := []setting{
				{"latency-target", parseMilliseconds(&s.LatencyTargetMs, "auto")},
				{"checkpoint-method", parseCheckpointMethod(&s.CheckpointMethod)},
			}
			for _, key := range policyKeys {
				settings = append(settings, setting{key, func(value string) error { s.Policy[key] = value; return nil }})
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

// setting is a key that a command takes, and what reads its value.
type setting struct {
	key   string
	parse func(value string) error
}

// assign reads arguments of the form KEY=VALUE. The daemon checks the ranges of the values.
func assign(args []string, settings ...setting) error {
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

func parseCheckpointMethod(field **string) func(string) error {
	return func(value string) error {
		switch value {
		case "transparent", "cooperative":
			*field = &value
		case "default":
			*field = new(string)
		default:
			return errors.New("use transparent, cooperative or default")
		}
		return nil
	}
}

// parseMilliseconds returns a parser for a time, in which a bare number means milliseconds. The word reset stands for the API's 0.
func parseMilliseconds(field **uint32, reset string) func(string) error {
	return func(value string) error {
		if value == reset || value == "default" {
			*field = new(uint32)
			return nil
		}
		if strings.Trim(value, "0123456789") == "" {
			value += "ms"
		}
		d, err := time.ParseDuration(value)
		if err != nil || d <= 0 || d%time.Millisecond != 0 || d.Milliseconds() > math.MaxUint32 {
			return errors.New("use a positive time in whole milliseconds, such as 500ms, or " + reset)
		}
		*field = new(uint32(d.Milliseconds()))
		return nil
	}
}
