package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/reports"
)

func (a *app) versionCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			t := thisTool()
			if asJSON {
				return printJSON(a.out, t)
			}
			_, err := fmt.Fprintln(a.out, versionLine(t))
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print as JSON")
	return cmd
}

// versionLine is what a person reads, here and with --version.
func versionLine(t reports.Tool) string {
	return fmt.Sprintf("%s %s, engine format %d, %s, %s", t.Name, t.Version, t.EngineFormat, t.Go, t.Platform)
}
