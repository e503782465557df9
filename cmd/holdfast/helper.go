//go:build linux

package main

import (
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"holdfast/xen/machine/helper"
	"holdfast/xen/machine/hostprep"
)

// helperCommand is what holdfast-helper@.service runs, with the daemon's connection as its input and output.
func (a *app) helperCommand() *cobra.Command {
	return &cobra.Command{
		Use: "helper", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			// A job outlives its caller. With signal.Ignore, the scripts of packages would ignore SIGPIPE too.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
			return helper.Serve(hostprep.Running(io.Discard, false), os.Stdin, a.out)
		},
	}
}
