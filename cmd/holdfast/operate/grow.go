package operate

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func growCommand(t Terminal) *cobra.Command {
	o := ordering{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "grow VM [DISK SIZE]", Short: "Enlarge a VM's disks",
		Long: `Passes the new size of its disks to a VM, and enlarges the second copy. The VM keeps running. Extend the device
first, for example with lvextend, and run this command on the VM's host. If the copy on that host is a file that
Holdfast created, specify the disk and its new size instead.`,
		Example: "  holdfast grow db\n  holdfast grow db xvdb 200G",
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
				if g.Bytes, err = bytesOf(args[2]); err != nil {
					return err
				}
			}
			return o.order(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Grow{Grow: g}})
		},
	}
	o.flags(cmd)
	return cmd
}

// bytesOf reads a size as lvextend takes it.
func bytesOf(text string) (uint64, error) {
	digits := strings.TrimRight(text, "kKmMgGtT")
	n, err := strconv.ParseUint(digits, 10, 64)
	shift := map[string]int{"k": 10, "m": 20, "g": 30, "t": 40}[strings.ToLower(text[len(digits):])]
	if err != nil || shift == 0 || n == 0 || n > math.MaxInt64>>shift {
		return 0, fmt.Errorf("%q is not a valid size; use a size such as 500M, 20G or 2T", text)
	}
	return n << shift, nil
}
