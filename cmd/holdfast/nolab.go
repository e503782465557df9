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

// labProgram is this program with the lab.
const labProgram = "holdfast-lab"

var errNoLab = errors.New("the lab is a program of its own, " + labProgram + ", which is not installed here")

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
		Use: "lab", Short: "Run real Xen hosts in emulated machines (needs " + labProgram + ")", DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error { return handOver() },
	}
}

func driverNames() string { return "those of " + labProgram }

func (*certifyFlags) checkLab() error { return handOver() }

func (*app) openLab(*certifyFlags, stream) (scenarios.Backend, error) { return nil, errNoLab }

// handOverDaemons hands over as well: the daemon is not in this program.
func handOverDaemons() error {
	if err := handOver(); !errors.Is(err, errNoLab) {
		return err
	}
	return errors.New("--backend daemon needs Linux and the program " + labProgram + ", which is not installed here")
}

func openDaemons(*certifyFlags) (scenarios.Backend, error)                { return nil, handOverDaemons() }
func daemonCampaign() (campaign.Backend, error)                           { return nil, handOverDaemons() }
func drawPlan(uint64) (string, error)                                     { return "", handOverDaemons() }
func planCommands() []*cobra.Command                                      { return nil }
func (*app) replayPlan(context.Context, string, uint64, bool, bool) error { return handOverDaemons() }
func (*app) reducePlan(context.Context, string, reduceFlags) error        { return handOverDaemons() }

func (*exploration) daemons(context.Context) (campaign.Backend, error) { return nil, handOverDaemons() }

func asRemoteExit(error) (int, bool) { return 0, false }
