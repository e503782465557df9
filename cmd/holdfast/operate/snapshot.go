package operate

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

func snapshotCommand(t Terminal) *cobra.Command {
	return parentCommand("snapshot", "Take, list or delete snapshots of a VM, or revert to one",
		snapshotTakeCommand(t), snapshotListCommand(t), snapshotRevertCommand(t), snapshotDeleteCommand(t))
}

func snapshotTakeCommand(t Terminal) *cobra.Command {
	o, take := submission{asking: asking{Terminal: t}}, &v1.TakeSnapshot{}
	var expire string
	cmd := &cobra.Command{
		Use: "take VM [SNAPSHOT]", Short: "Keep a VM's disks as they are now",
		Long: `Keeps all disks of a VM as they are at one instant, on the VM's hosts. The VM keeps running. Its file systems
are frozen meanwhile if it has a guest agent, and else are as after a power failure.
Without a name, the snapshot is named after its time. --dry-run shows the space that it needs.`,
		Example: "  holdfast snapshot take db before-patch --note 'PostgreSQL 17.2' --expire 7d",
		Args:    namesBetween(1, 2, "a VM, and optionally a name for the snapshot"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			take.Vm, take.Name = args[0], snapshotName(optional(args, 1))
			if cmd.Flags().Changed("expire") {
				if take.ExpireSeconds, err = parseExpiry(expire); err != nil {
					return err
				}
			}
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_TakeSnapshot{TakeSnapshot: take}})
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&take.Note, "note", "", "what the snapshot is for")
	cmd.Flags().StringVar(&expire, "expire", "", "delete it after this `duration`, such as 7d, or never (default: the VM's snapshot-expiry)")
	return cmd
}

// snapshotName returns a name as the pool has it, with hyphens for spaces. Members of every release accept that.
func snapshotName(typed string) string {
	words := strings.Fields(typed)
	if len(words) == 0 { // a blank name must not count as none
		return typed
	}
	return strings.Join(words, "-")
}

// parseExpiry returns the value of --expire in seconds, of which 0 means never.
func parseExpiry(text string) (*uint32, error) {
	if strings.EqualFold(text, "never") || strings.EqualFold(text, "off") {
		text = "0"
	}
	lifetime, err := units.ParseDuration(text)
	if err != nil || lifetime < 0 || lifetime > math.MaxUint32*time.Second {
		return nil, errors.New("--expire takes a time such as 12h or 7d, or never")
	}
	return new(uint32((lifetime + time.Second - 1) / time.Second)), nil
}

func snapshotRevertCommand(t Terminal) *cobra.Command {
	o, revert := submission{asking: asking{Terminal: t}}, &v1.RevertSnapshot{}
	var confirm string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "revert VM SNAPSHOT", Short: "Take a VM's disks back to a snapshot",
		Long: `Shuts the VM down, keeps its present disks as another snapshot, replaces them with those of SNAPSHOT, and starts the VM.
It keeps its present configuration and all its snapshots. Disks that were added since are zeroed.
Confirm by typing the VM's name, or with --confirm VM.`,
		Args: names(2, "a VM and one of its snapshots"), ValidArgsFunction: completeSnapshot,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			revert.Vm, revert.Snapshot = args[0], snapshotName(args[1])
			r := &v1.DoRequest{Order: &v1.DoRequest_RevertSnapshot{RevertSnapshot: revert}}
			if r.ShutdownSeconds, err = shutdownSeconds(cmd, timeout); err != nil {
				return err
			}
			if err := o.awaitPossible(cmd.Context(), r, confirm == args[0]); err != nil {
				return err
			}
			if err := o.revision(cmd.Context(), r, revert.Vm); err != nil {
				return err
			}
			return o.risk(cmd.Context(), r, revert.Vm, confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	cmd.Flags().BoolVar(&revert.DiscardPresent, "discard-present", false, "do not keep the present disks as a snapshot; their data is lost")
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "how long the guest may take to shut down, as for stop")
	return cmd
}

func snapshotDeleteCommand(t Terminal) *cobra.Command {
	o, remove := submission{asking: asking{Terminal: t}}, &v1.DeleteSnapshot{}
	var confirm string
	cmd := &cobra.Command{
		Use: "delete VM [SNAPSHOT]", Short: "Delete a snapshot, or all snapshots of a VM",
		Long: `Deletes a snapshot on all hosts. A host that is down does so when it returns. The VM, its clones and its other snapshots
are not affected. Confirm by typing the VM's name, or with --confirm VM.`,
		Args: namesBetween(1, 2, "a VM, and one of its snapshots or --all"), ValidArgsFunction: completeSnapshot,
		RunE: func(cmd *cobra.Command, args []string) error {
			if named := len(args) == 2; named == remove.All {
				return errors.New("specify either one snapshot or --all")
			}
			remove.Vm, remove.Snapshot = args[0], snapshotName(optional(args, 1))
			r := &v1.DoRequest{Order: &v1.DoRequest_DeleteSnapshot{DeleteSnapshot: remove}}
			return o.risk(cmd.Context(), r, remove.Vm, confirm)
		},
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&confirm, "confirm", "", "the VM's name, to confirm without a prompt")
	cmd.Flags().BoolVar(&remove.All, "all", false, "delete all snapshots of the VM")
	return cmd
}
