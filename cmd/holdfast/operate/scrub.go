package operate

import (
	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func scrubCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "scrub VM", Short: "Read and compare all copies of a VM's disks now, and repair them",
		Long: `Reads all data of a VM from the disks of its hosts, whether it runs or is off. Checks each block against its checksum,
compares the copies that are in sync, and repairs what it can. The result names the disks and sectors, and any copy that
was left out because it is unreachable or unusable. It is refused during a resync. Snapshots are not read.

The scrub continues through a failover, a stop, or the restart of another member's daemon. It gives up a copy that cannot
be read for a minute, and ends if the daemon that took the command does. "holdfast cancel" ends it too.

Exits with 0 if nothing is wrong any more, 1 if sectors are lost, corrupt or different, and 5 if it was not completed.`,
		Args: names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Scrub{Scrub: &v1.AboutVM{Vm: args[0]}}})
		},
	}
	o.flags(cmd)
	return cmd
}
