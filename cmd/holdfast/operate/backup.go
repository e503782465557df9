package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/terminal"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
	"holdfast/xen/disk/archive"
)

func backupCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	spillLimit, force, store := "", false, &v1.StoreBackup{}
	cmd := &cobra.Command{
		Use: "backup VM FILE|-", Short: "Write an image of a VM's disks and its configuration",
		Long: `Writes all disks of a VM as they are at one instant, like a snapshot. The VM keeps running and stays
redundant. This works on any member. FILE appears only when the backup is verified, and replaces an earlier
backup of the same VM. With -, the backup goes to standard output, and all messages to standard error.
With --to instead of FILE, the VM's host stores the backup in a destination, for which the role operator is enough.
For regular backups, give the VM a schedule: holdfast set VM backup-to=DESTINATION`,
		Example: "  holdfast backup db /mnt/backup/db.tar\n  holdfast backup db - | zstd | ssh vault 'cat > db.tar.zst'\n  holdfast backup db --to nas",
		Args: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("to") {
				return cmp.Or(names(2, "a VM and a file, or --to DESTINATION in place of the file")(cmd, args), rejectFlags(cmd, "without --to", "no-wait", "when-ready"))
			}
			if len(args) != 1 || store.Destination == "" {
				return errors.New("with --to, backup takes a VM, a destination and no file: holdfast backup VM --to DESTINATION")
			}
			return rejectFlags(cmd, "with --to", "force", "spill-limit")
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if store.Destination != "" {
				store.Vm = args[0]
				return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_StoreBackup{StoreBackup: store}})
			}
			backup := &v1.Backup{Vm: args[0]}
			if spillLimit != "" {
				if backup.SpillLimitBytes, err = units.ParseSize(spillLimit); err != nil {
					return fmt.Errorf("%q is not valid for --spill-limit; %w", spillLimit, err)
				}
			}
			return o.backUp(cmd.Context(), &v1.DoRequest{Force: force, Order: &v1.DoRequest_Backup{Backup: backup}}, args[1])
		},
	}
	o.asking.flags(cmd)
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "check whether the operation is possible, and change nothing")
	cmd.Flags().BoolVar(&force, "force", false, "replace FILE even if it is a backup of another VM, which may have had the same name")
	cmd.Flags().StringVar(&spillLimit, "spill-limit", "",
		"space for data that the VM overwrites during the backup, such as 10G (default: half of the free space)")
	cmd.Flags().StringVar(&store.Destination, "to", "", "store the backup in this `DESTINATION`")
	cmd.Flags().BoolVar(&o.noWait, "no-wait", false, "with --to: return as soon as the operation is accepted")
	cmd.Flags().BoolVar(&o.whenReady, "when-ready", false, "with --to: retry while the operation is refused for a temporary reason")
	return cmd
}

func (o *submission) backUp(ctx context.Context, r *v1.DoRequest, path string) (err error) {
	if path == "" {
		return errors.New("the name of the backup's file is empty")
	}
	vm := r.GetBackup().Vm
	config := func() (string, error) { return o.presentConfig(ctx, vm) }
	replaceable := func(path string) error { return checkBackupOf(path, vm, config, r.Force) }
	if o.dryRun {
		if err := checkDestination(path, replaceable); err != nil {
			return unwritable(err)
		}
		return o.submit(ctx, r)
	}
	var file *backupFile
	to := terminal.Raw(o.Out)
	switch {
	case path == "-" && o.Watched:
		return errors.New("a backup is not written to a terminal: name a file, or use a pipe")
	case path == "-":
		o.Out = o.Err
	default:
		// Opening a named pipe waits for its reader.
		file, err = interruptible(ctx, func() (*backupFile, error) { return createOutputFile(path, replaceable) })
		if err != nil && ctx.Err() != nil {
			return errBackupInterrupted
		} else if err != nil {
			return unwritable(err)
		}
		defer file.discard()
		file.verify = func(from io.Reader) error {
			manifest, err := o.verifyBackup(ctx, from)
			config = func() (string, error) { return manifest.Config, nil } // what counts in the end is the VM that was backed up
			return err
		}
		to = file
	}
	answer, err := o.download(ctx, r, to)
	if err != nil {
		return err
	}
	if answer.State == v1.DoResponse_DONE && file != nil {
		if err := file.commit(); errors.Is(err, context.Canceled) {
			return errBackupInterrupted
		} else if err != nil {
			return unwritable(err)
		}
	}
	if answer.Code == "FAILED" && !o.json { // not a refusal, and its text says so
		return &Exit{exitRefused, answer.Text}
	}
	return o.finish(answer)
}

// presentConfig returns the configuration of a VM.
func (o *submission) presentConfig(ctx context.Context, vm string) (string, error) {
	answer, err := o.send(ctx, &v1.DoRequest{Order: &v1.DoRequest_ShowConfig{ShowConfig: &v1.AboutVM{Vm: vm}}})
	switch {
	case err != nil:
		return "", o.failed(ctx, err)
	case answer.Config == nil:
		return "", o.finish(answer)
	}
	return answer.Config.Current, nil
}

// verifyBackup reads a backup that has just been written.
func (o *submission) verifyBackup(ctx context.Context, from io.Reader) (archive.Manifest, error) {
	progress := o.meter()
	defer progress.end()
	backup, err := archive.NewReader(from)
	if err == nil {
		err = progress.extract("reading it back", backup, func(int, []byte, int64) error { return ctx.Err() })
	}
	if err != nil {
		return archive.Manifest{}, fmt.Errorf("it cannot be read back: %w", err)
	}
	return backup.Manifest, nil
}

var errBackupInterrupted = &Exit{exitInterrupted, "interrupted; no backup was made"}

func unwritable(err error) error {
	if exit, is := errors.AsType[*Exit](err); is { // the daemon was asked about the file
		return exit
	}
	return &Exit{exitRefused, "cannot write the backup: " + err.Error()}
}

// download copies a backup from the daemon, and verifies it on the way.
func (o *submission) download(ctx context.Context, r *v1.DoRequest, to io.Writer) (*v1.DoResponse, error) {
	client, err := o.transfers()
	if err != nil {
		return nil, err
	}
	progress, begun := o.meter(), make(chan struct{})
	defer progress.end()
	answer, err := interruptible(ctx, func() (*v1.DoResponse, error) {
		return client.Download(ctx, r, func(from io.Reader) error {
			close(begun)
			backup, err := archive.NewReader(io.TeeReader(from, output{to}))
			if err != nil {
				return err
			}
			return progress.extract("backing up "+r.GetBackup().Vm, backup, nil)
		})
	})
	if err == nil {
		return answer, nil
	}
	if ctx.Err() != nil {
		return nil, errBackupInterrupted
	}
	if exit, is := errors.AsType[*Exit](err); is {
		return nil, exit
	}
	select {
	case <-begun:
		return nil, &Exit{exitNoAnswer, fmt.Sprintf("the daemon ended during the backup, so no backup was made (%v)", err)}
	default:
		return nil, o.failed(ctx, err)
	}
}

// output tells the errors of a backup's destination from those of the daemon.
type output struct{ io.Writer }

func (o output) Write(b []byte) (int, error) {
	n, err := o.Writer.Write(b)
	if err != nil {
		err = unwritable(err)
	}
	return n, err
}
