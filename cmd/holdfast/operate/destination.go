package operate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/base/units"
)

func destinationCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var create bool
	var user, format string
	var lockDays uint32
	set := func(cmd *cobra.Command, args []string) (err error) {
		if slices.Contains(args, "") { // an empty folder would remove the destination
			return errors.New("neither the name of a destination nor its folder can be empty")
		}
		destination := &v1.SetDestination{Name: args[0], Folder: optional(args, 1), CreateFolder: create, User: user, Format: format}
		if cmd.Flags().Changed("lock-days") {
			destination.LockDays = &lockDays
		}
		if user != "" {
			if destination.Password, err = o.readSecret(cmd.Context(), "Password of "+user); err != nil {
				return err
			}
		}
		return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_SetDestination{SetDestination: destination}})
	}
	add := &cobra.Command{
		Use: "add DESTINATION FOLDER|SHARE|BUCKET", Short: "Define a folder, a network share or an S3 bucket for backups",
		Long: `A folder must be below a path that holdfast.toml allows. A share is //SERVER/SHARE for SMB, or SERVER:/PATH for NFS.
Every host keeps it mounted, including one that joins later. A bucket is https://SERVER/BUCKET.
To change a password or the format, add the destination again.`,
		Example: "  holdfast destination add nas //10.0.0.5/backup --user holdfast\n  holdfast destination add usb /mnt/usb\n" +
			"  holdfast destination add cloud https://s3.example.com/plant --user ACCESS-KEY --lock-days 30",
		Args: names(2, "a name and a folder"), RunE: set,
	}
	remove := &cobra.Command{
		Use: "remove DESTINATION", Short: "Remove a destination, and keep its backups",
		Args: names(1, "the name of one destination"), RunE: set,
	}
	o.flags(add)
	add.Flags().BoolVar(&create, "create", false, "create the folder if it is missing on a mounted disk or share")
	add.Flags().StringVar(&user, "user", "", "the `USER` of an SMB share or the access key of a bucket, whose password is read from standard input")
	add.Flags().StringVar(&format, "format", "",
		"the `FORMAT` of new backups: incremental or tar (default: as before; for a new destination incremental if the pool has a recovery key)")
	add.Flags().Uint32Var(&lockDays, "lock-days", 0, "let nobody destroy a backup for so many `DAYS`, in a bucket with Object Lock (default: as before)")
	o.flags(remove)
	return parentCommand("destination", "Add or remove a backup destination for all hosts", add, remove)
}

func backupsCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	cmd := &cobra.Command{
		Use: "backups [VM]", Short: "List the destinations, and the backups in those that are folders or buckets", Args: namesBetween(0, 1, "at most one VM"),
		Long: `Lists the destinations, and the backups in those that are folders or buckets.

Exit codes: 0 listed, 4 no response, 5 no host can read one of the folders.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			client := api.ServiceClient(a.client(), rpc.NewDestinationsClient)
			list, err := client.List(cmd.Context(), connect.NewRequest(&v1.ListDestinationsRequest{Vm: optional(args, 0)}))
			switch {
			case err != nil:
				return a.failed(cmd.Context(), err)
			case a.json:
				err = a.printJSON(list.Msg)
			case len(list.Msg.Destinations) == 0:
				fmt.Fprintln(a.Out, "There are no backup destinations. To define one: holdfast destination add NAME FOLDER")
			default:
				a.printDestinations(list.Msg.Destinations)
				a.printFormats(list.Msg)
			}
			return cmp.Or(err, checkListed(list.Msg.Destinations))
		},
	}
	a.flags(cmd)
	return cmd
}

// checkListed keeps a script from taking a folder that could not be read for an empty one. One that is only full still lists its backups.
func checkListed(destinations []*v1.Destination) error {
	for _, d := range destinations {
		if d.Unavailable && d.Folder+d.Bucket != "" && len(d.Backups) == 0 {
			return &Exit{exitUnknown, fmt.Sprintf("No host can use %s, so it is not known which backups it has.", d.Name)}
		}
	}
	return nil
}

func (a *asking) printDestinations(destinations []*v1.Destination) {
	places := [][]string{{"DESTINATION", "FOLDER", "DEFINED IN"}}
	backups := [][]string{{"VM", "TAKEN", "SIZE", "DESTINATION", "BACKUP", "SEEN BY"}}
	failures := [][]string{{"DESTINATION", "NOT AVAILABLE ON", "REASON"}}
	complete := true
	for _, d := range destinations {
		complete = complete && (d.Folder+d.Bucket == "" || len(d.Errors) == 0)
		origin := map[bool]string{true: "the pool", false: "holdfast.toml"}[d.PoolWide]
		places = append(places, []string{d.Name, cmp.Or(d.Share, d.Folder, d.Bucket, "(a command)"), origin})
		for _, b := range d.Backups {
			backups = append(backups, []string{b.Vm, units.Time(b.Time.AsTime()), units.Size(b.Bytes), d.Name, b.Name, strings.Join(b.Hosts, ", ")})
		}
		for _, host := range slices.Sorted(maps.Keys(d.Errors)) {
			failures = append(failures, []string{d.Name, host, d.Errors[host]})
		}
	}
	a.table(places)
	a.table(backups)
	if len(backups) == 1 && complete {
		fmt.Fprintln(a.Out, "\nNo backups were found in folders.")
	}
	a.table(failures)
}

// printFormats says how backups are stored, and what a destination of tar files would gain.
func (a *asking) printFormats(list *v1.ListDestinationsResponse) {
	var lines []string
	for _, d := range list.Destinations {
		switch {
		case d.LockDays > 0:
			lines = append(lines, fmt.Sprintf("%s gets incremental, encrypted backups, and locks each for %d days.", d.Name, d.LockDays))
		case d.Incremental:
			lines = append(lines, d.Name+" gets incremental, encrypted backups.")
		case d.PoolWide:
			lines = append(lines, fmt.Sprintf("%s gets full, unencrypted tar files. To send only changes, and encrypt them, add it again with --format incremental.", d.Name))
		}
	}
	if len(list.Keys) > 0 {
		lines = append(lines, "New backups need the recovery key "+list.Keys[0]+".")
	}
	if len(list.Keys) > 1 {
		lines = append(lines, "The pool also has the keys "+strings.Join(list.Keys[1:], ", ")+".")
	}
	if len(lines) > 0 {
		fmt.Fprintf(a.Out, "\n%s\n", strings.Join(lines, "\n"))
	}
}
