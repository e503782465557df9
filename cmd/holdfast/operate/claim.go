package operate

import (
	"errors"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

var errNoHostOfDevice = errors.New("specify the host that has the disks with --on HOST")

func claimCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	claim, confirm := &v1.Claim{}, ""
	cmd := &cobra.Command{
		Use: "claim VM DEVICE --on HOST", Short: "Give a copy another device, after its own was replaced or is not recognized",
		Long: `Holdfast writes only to a device that it has claimed and recognizes. If a copy's device is gone, status has a to-do.
This command says which device or file on that host is to have the disk, also for a stopped VM.
Unless that has the copy's data, a resync overwrites it; a dry run tells which is the case.
Confirm by typing the VM's name, or with --confirm VM.`,
		Args: names(2, "the name of one VM and the path of a device"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if claim.On == "" {
				return errNoHostOfDevice
			}
			claim.Vm, claim.Device = args[0], args[1]
			r := &v1.DoRequest{Order: &v1.DoRequest_Claim{Claim: claim}}
			if err := o.revision(cmd.Context(), r, claim.Vm); err != nil {
				return err
			}
			return o.risk(cmd.Context(), r, claim.Vm, confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	cmd.Flags().StringVar(&claim.On, "on", "", "the host that has the device")
	cmd.Flags().StringVar(&claim.Disk, "disk", "", "which of the VM's disks it is for, such as xvdb, if there are several")
	return cmd
}

func unclaimCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	unclaim := &v1.Unclaim{}
	cmd := &cobra.Command{
		Use: "unclaim VM --on HOST", Short: "Hand back disks that a host cannot use, or that belong to no VM any more",
		Long: `Ends the to-do about disks that were set aside, or whose VM an override has dropped from the pool. If there are none, it
hands back the devices of a copy that cannot be used, and the host makes a new copy in files. Nothing is deleted or overwritten.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if unclaim.On == "" {
				return errNoHostOfDevice
			}
			unclaim.Vm = args[0]
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Unclaim{Unclaim: unclaim}})
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&unclaim.On, "on", "", "the host that has the disks")
	return cmd
}
