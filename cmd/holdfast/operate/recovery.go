package operate

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/faults/lex"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

func recoveryCommand(t Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "recovery", Short: "Keep a copy of a VM at another site, and start the VM from it",
		Long: `A recovery copy is an asynchronous copy of a VM's disks on a third host, at any distance. It is always consistent,
and lacks only the last moments. If the VM's site is lost, "holdfast recovery start" starts the VM from it.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			hint := "use add, test, start or remove"
			if near := lex.Nearest(args[0], []string{"add", "test", "start", "remove"}); near != "" {
				hint = "did you mean " + near + "?"
			}
			return fmt.Errorf("recovery has no command %q; %s", args[0], hint)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(recoveryAddCommand(t), recoveryTestCommand(t), recoveryStartCommand(t), recoveryRemoveCommand(t))
	return cmd
}

// recoveryFlags are the flags of recovery add, as they were typed.
type recoveryFlags struct {
	on, rpo, bandwidth string
	bridges            []string
}

func recoveryAddCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var f recoveryFlags
	cmd := &cobra.Command{
		Use: "add VM --on HOST", Short: "Give a VM a recovery copy, or change the settings of its copy",
		Long: `Copies a VM's disks to a host at another site, and keeps that copy up to date. The VM keeps running, and never waits
for the copy. The command waits until the first copy is complete.

For a VM that has a recovery copy, it changes the settings that are given, and keeps the others. Another host in --on
moves the copy: the old one stays until the new one is complete.`,
		Example: "  holdfast recovery add db --on c --rpo 10s --bandwidth 20Mbit --bridge xenbr0=br1\n  holdfast recovery add db --bandwidth none",
		Args:    names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			add, err := f.request(args[0])
			if err != nil {
				return err
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_AddRecovery{AddRecovery: add}})
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&f.on, "on", "", "the host for the copy")
	cmd.Flags().StringVar(&f.rpo, "rpo", "", "the recovery point objective: the age above which the copy counts as late (default 10s)")
	cmd.Flags().StringVar(&f.bandwidth, "bandwidth", "", "the most that is sent per second, such as 20Mbit, or none (default none)")
	cmd.Flags().StringSliceVar(&f.bridges, "bridge", nil, "a bridge of the VM and its name on that host, such as xenbr0=br1; repeat it for each, or use none")
	return cmd
}

func (f *recoveryFlags) request(vm string) (add *v1.AddRecovery, err error) {
	add = &v1.AddRecovery{Vm: vm, On: f.on}
	if f.rpo != "" {
		d, err := units.ParseDuration(f.rpo)
		if err != nil || d < time.Millisecond || d > 24*time.Hour {
			return nil, fmt.Errorf("%q is not valid for --rpo; use a time from 1ms to 24h, such as 10s", f.rpo)
		}
		add.TargetMs = new(uint32(d.Milliseconds()))
	}
	if f.bandwidth != "" {
		bits, err := parseBitRate(f.bandwidth)
		if err != nil {
			return nil, fmt.Errorf("%q is not valid for --bandwidth; %w", f.bandwidth, err)
		}
		add.BandwidthBitsPerSecond = &bits
	}
	add.Bridges, err = parseBridgeMap(f.bridges)
	return add, err
}

var (
	// bitRate has no form without "bit": people mean either bits or bytes by 20M and by 20MBps.
	bitRate      = regexp.MustCompile(`^(\d{1,6}(?:\.\d+)?) ?([kmg])bit(?:/s)?$`)
	bitRateUnits = map[string]float64{"k": 1e3, "m": 1e6, "g": 1e9}
)

// parseBitRate returns bits per second, or 0 for none.
func parseBitRate(text string) (uint64, error) {
	if text == "none" {
		return 0, nil
	}
	if found := bitRate.FindStringSubmatch(strings.ToLower(text)); found != nil {
		number, err := strconv.ParseFloat(found[1], 64)
		if bits := uint64(number*bitRateUnits[found[2]] + 0.5); err == nil && bits > 0 {
			return bits, nil
		}
	}
	return 0, errors.New("use a positive number of kbit, Mbit or Gbit, such as 20Mbit, or none")
}

// parseBridgeMap returns nil if there are no pairs, and an empty map for none.
func parseBridgeMap(pairs []string) (*v1.BridgeMap, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	bridges := &v1.BridgeMap{Names: map[string]string{}}
	if len(pairs) == 1 && pairs[0] == "none" {
		return bridges, nil
	}
	for _, pair := range pairs {
		from, to, _ := strings.Cut(pair, "=")
		switch {
		case from == "" || to == "":
			return nil, fmt.Errorf("%q is not valid for --bridge; use the VM's bridge and its name on the other host, such as xenbr0=br1", pair)
		case bridges.Names[from] != "":
			return nil, fmt.Errorf("the bridge %s is given twice", from)
		}
		bridges.Names[from] = to
	}
	return bridges, nil
}

func recoveryTestCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "test VM", Short: "Boot a VM from a snapshot of its recovery copy, without a network",
		Long: `Boots the VM on the recovery host, from a snapshot of the copy and without its NICs. The test passes if the VM
keeps running for 30 seconds without a disk error. It is then destroyed, and what it wrote is discarded.
The VM and its recovery copy are not affected.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !o.json && !o.dryRun && !o.noWait {
				fmt.Fprintf(o.Err, "Testing the recovery copy of %s. This takes about a minute.\n", args[0])
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_TestRecovery{TestRecovery: &v1.AboutVM{Vm: args[0]}}})
		},
	}
	o.flags(cmd)
	return cmd
}

func recoveryRemoveCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	confirm := ""
	cmd := &cobra.Command{
		Use: "remove VM", Short: "Remove a VM's recovery copy",
		Long: `Ends the replication of a VM to its recovery host, and gives up the copy there. The VM keeps running.
On a terminal, confirm by typing the VM's name, or with --confirm VM. Without one, the command does not ask.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r := &v1.DoRequest{Order: &v1.DoRequest_RemoveRecovery{RemoveRecovery: &v1.AboutVM{Vm: args[0]}}}
			return o.submitAfterAsking(cmd.Context(), r, args[0], confirm) // the pool keeps a copy that is the last
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	return cmd
}
