//go:build !linux || nolab

package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"

	"github.com/spf13/cobra"

	"holdfast/scenarios"
	"holdfast/scenarios/campaign"
)

// This build is for hosts: the lab brings network stacks and clients of databases, which are three quarters of the program.

// labProgram is the name under which a user may have installed the full build beside this one. Releases have always looked for it.
const labProgram = "holdfast-lab"

var errNoLab = errors.New(`this build has neither the lab nor the daemon backend; run "make build" in Holdfast's source tree on Linux, and use bin/holdfast`)

// handOver continues as the program with the lab, with the same arguments.
func handOver() error {
	path, err := exec.LookPath(labProgram)
	if err != nil {
		return errNoLab
	}
	return syscall.Exec(path, append([]string{labProgram}, os.Args[1:]...), os.Environ())
}

func (a *app) labCommand() *cobra.Command {
	return &cobra.Command{
		Use: "lab", Short: "Run real Xen hosts in emulated machines (not in this build)", DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error { return handOver() },
	}
}

func driverNames() string { return "none in this build" }

func (*certifyFlags) checkLab() error { return handOver() }

func (*app) openLab(*certifyFlags, stream) (scenarios.Backend, error) { return nil, errNoLab }

func openDaemons(*certifyFlags) (scenarios.Backend, error)                { return nil, handOver() }
func daemonCampaign() (campaign.Backend, error)                           { return nil, handOver() }
func drawPlan(uint64) (string, error)                                     { return "", handOver() }
func planCommands() []*cobra.Command                                      { return nil }
func (*app) replayPlan(context.Context, string, uint64, bool, bool) error { return handOver() }
func (*app) reducePlan(context.Context, string, reduceFlags) error        { return handOver() }

func (*exploration) daemons(context.Context) (campaign.Backend, error) { return nil, handOver() }

func asRemoteExit(error) (int, bool) { return 0, false }
