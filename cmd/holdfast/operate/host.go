package operate

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/reports/textfile"
	v1 "holdfast/xen/api/holdfast/v1"
)

func hostCommand(t Terminal) *cobra.Command {
	return parentCommand("host", "Show a member's updates, disks and NICs, reboot it, or take new ones into use",
		hostShowCommand(t), hostRebootCommand(t), useDisksCommand(t), addBridgeCommand(t), addLinkCommand(t), addKeyCommand(t))
}

func hostRebootCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "reboot MEMBER", Short: "Move a member's VMs away, reboot it, and move them back",
		Long: `The pool must be redundant, unless the host is in maintenance already, where it then stays.
"holdfast update --cancel" ends the wait for a member that does not return.`,
		Args: names(1, "the name of one member"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_RebootMember{RebootMember: &v1.AboutMember{Member: args[0]}}})
		},
	}
	o.flags(cmd)
	return cmd
}

const useDisksHelp = `Erases unused disks of a member, and takes them into use while its VMs keep running. Name each by its serial number,
or as "holdfast host show" does. Confirm by typing the member's name, or with --confirm MEMBER.

  system   rebuild the mirror of the system, with its boot loader
  copies   rebuild the array for copies, or make a new file system in place of one that is lost
  space    enlarge the file system for copies: onto more disks, or without any onto the rest of its own

The command returns when the arrays are rebuilt, and can be repeated after an interruption.`

func useDisksCommand(t Terminal) *cobra.Command {
	o, disks := submission{asking: asking{Terminal: t}}, &v1.UseDisks{}
	var confirm string
	cmd := &cobra.Command{
		Use: "use-disks MEMBER system|copies|space [DISK...]", Short: "Replace a disk of a member, or add space", Long: useDisksHelp,
		Example: "  holdfast host use-disks b system sdc --dry-run\n  holdfast host use-disks b copies sdd --replace sdb",
		Args:    namesBetween(2, 256, "a member, a use and disks"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, r := cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_UseDisks{UseDisks: disks}}
			disks.Member, disks.Use, disks.Disks = args[0], args[1], args[2:]
			if disks.Destroy {
				if r.RootPassword, err = o.rootPassword(ctx); err != nil {
					return err
				}
			}
			return o.risk(ctx, r, disks.Member, confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&disks.Replace, "replace", "", "a `DISK` that still works, and leaves the array when its successor is complete")
	cmd.Flags().BoolVar(&disks.Destroy, "destroy", false, "erase even what may be data of VMs")
	cmd.Flags().StringVar(&confirm, "confirm", "", "the member's name, to confirm without a prompt")
	return cmd
}

func addBridgeCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "add-bridge HOST BRIDGE NIC", Short: "Make a further network for VMs on an unused NIC",
		Example: "  holdfast host add-bridge a xenbr1 eno4", Args: names(3, "a host, a name for the bridge and a NIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			bridge := &v1.AddBridge{Member: args[0], Bridge: args[1], Nic: args[2]}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_AddBridge{AddBridge: bridge}})
		},
	}
	o.flags(cmd)
	return cmd
}

func addLinkCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "add-link a1|a2 HOST=NIC HOST=NIC...", Short: "Make a replication link of unused NICs",
		Long:    "Gives the NICs addresses, and restarts the daemons of their hosts in turn. VMs keep running.",
		Example: "  holdfast host add-link a2 a=eno3 b=eno3", Args: namesBetween(3, 256, "a link, and a NIC of each host"),
		RunE: func(cmd *cobra.Command, args []string) error {
			link := &v1.AddLink{Link: args[0], Nics: map[string]string{}}
			for _, arg := range args[1:] {
				host, nic, _ := strings.Cut(arg, "=")
				if nic == "" || link.Nics[host] != "" {
					return fmt.Errorf("%q is not valid; give each host once with its NIC, as in a=eno3", arg)
				}
				link.Nics[host] = nic
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_AddLink{AddLink: link}})
		},
	}
	o.flags(cmd)
	return cmd
}

func addKeyCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "add-key MEMBER FILE", Short: "Let the public SSH key in a file log in as root",
		Example: "  holdfast host add-key b ~/.ssh/id_ed25519.pub", Args: names(2, "a member and a file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := textfile.ReadConfig(args[1])
			if err != nil {
				return err
			}
			if strings.Contains(key, "PRIVATE KEY") {
				return fmt.Errorf("%s is a private key, so it was not sent; give the file that ends in .pub", args[1])
			}
			r := &v1.DoRequest{Order: &v1.DoRequest_AddSshKey{AddSshKey: &v1.AddSSHKey{Member: args[0], Key: strings.TrimSpace(key)}}}
			if r.RootPassword, err = o.rootPassword(cmd.Context()); err != nil {
				return err
			}
			return o.submit(cmd.Context(), r)
		},
	}
	o.flags(cmd)
	return cmd
}
