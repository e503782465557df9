package operate

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

func growCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "grow VM [DISK SIZE]", Short: "Enlarge a VM's disks",
		Long: `Passes the new size of its disks to a VM, and enlarges the second copy. The VM keeps running. Extend the device
first, for example with lvextend, and run this command on the VM's host. If the copy on that host is a file that
Holdfast created, specify the disk and its new size instead, or + and what to add.`,
		Example: "  holdfast grow db\n  holdfast grow db xvdb 200G\n  holdfast grow db xvdb +50G",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 || len(args) == 3 {
				return nil
			}
			return fmt.Errorf("grow needs a VM, or a VM, a disk and its size: holdfast %s", cmd.Use)
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			g := &v1.Grow{Vm: args[0]}
			if len(args) > 1 {
				g.Disk = args[1]
				size, relative := strings.CutPrefix(args[2], "+")
				if g.Bytes, err = units.ParseSize(size); err != nil {
					return fmt.Errorf("%q is not a valid size; %w", args[2], err)
				}
				// The request has the resulting size, so the disk grows only once if it has to be sent again.
				if relative {
					present, err := o.diskSize(cmd.Context(), g.Vm, g.Disk)
					if err != nil {
						return err
					}
					g.Bytes += present
				}
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Grow{Grow: g}})
		},
	}
	o.flags(cmd)
	return cmd
}

// diskSize returns the present size of a VM's disk.
func (o *submission) diskSize(ctx context.Context, vm, disk string) (uint64, error) {
	status, err := o.status(ctx)
	if err != nil {
		return 0, err
	}
	for _, v := range status.Vms {
		for _, d := range v.Disks {
			unnamed := d.Name == "" && len(v.Disks) == 1 // an earlier release stored a single disk without its name
			if v.Name == vm && (d.Name == disk || unnamed) {
				return d.Bytes, nil
			}
		}
	}
	return 0, o.exitUnchanged(exitRefused, fmt.Sprintf("the pool has no disk %s of %s; see %s", disk, vm, api.Command("status", vm)))
}
