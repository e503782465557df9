//go:build linux && !nolab

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/xen/lab"
	"holdfast/xen/lab/certify"
)

// firstGuest is the name of the guest of up and check.
const firstGuest = "first"

// guestFlags are those that describe a guest.
type guestFlags struct {
	kind, service string
	durable       bool
	disk          string
	flags         *pflag.FlagSet
	lab.Guest
}

func (g *guestFlags) add(cmd *cobra.Command) {
	g.flags = cmd.Flags()
	cmd.Flags().StringVar(&g.kind, "type", string(lab.PVH), "how the guest is virtualised: pvh, pv or hvm")
	cmd.Flags().StringVar(&g.service, "service", string(lab.Registers), "what the guest serves: registers, redis or postgres")
	cmd.Flags().BoolVar(&g.durable, "durable", false, "store the service's data on a disk; implied by --on, redis and postgres")
	cmd.Flags().StringVar(&g.disk, "on", "/dev/lab/data", "device of dom0 that is the guest's disk")
	cmd.Flags().IntVar(&g.Memory, "guest-memory", 0, "memory of the guest in MiB (default 128, for postgres and hvm 256, on stock hosts 384)")
	cmd.Flags().BoolVar(&g.Drivers, "pv-drivers", false, "let an HVM guest use Xen's PV drivers")
	cmd.Flags().IntVar(&g.VCPUs, "vcpus", 1, "processors of the guest")
	cmd.Flags().IntVar(&g.Number, "number", 0, "number of the guest, 0 to 99, which gives it its addresses: each guest of a lab needs its own; that of \"lab up --guest\" has 0")
}

// guest returns what the flags describe, for stock hosts or for small ones.
func (g *guestFlags) guest(name string, stock bool) (lab.Guest, error) {
	if stock {
		return g.stockGuest(name)
	}
	out := g.Guest
	out.Name, out.Kind, out.Service = name, lab.Kind(g.kind), lab.Service(g.service)
	if g.durable || g.flags.Changed("on") || out.Service != lab.Registers {
		out.Disk = g.disk
	}
	if out.Memory == 0 {
		out.Memory = lab.Memory(out.Kind, out.Service)
	}
	return out, out.Validate()
}

func (a *app) labGuest(o *labOptions) *cobra.Command {
	var g guestFlags
	cmd := &cobra.Command{
		Use:     "guest HOST NAME",
		Short:   "Create a guest that runs the lab's service",
		Example: "  holdfast lab guest a db --durable --number 1\n  holdfast lab guest b shop --service postgres --number 2\n  holdfast lab exec b /init client 10.77.8.101:7000 100\n  holdfast lab exec a xl destroy db",
		Args:    exactly(2, "a host and a name for the guest"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c := lab.NewClient(o.config)
			guest, err := g.guest(args[1], hasStock(cmd.Context(), c))
			if err == nil {
				err = lab.HasGuests(args[0])
			}
			if err != nil {
				return err
			}
			if err := c.Provide(cmd.Context(), guest, a.steps(a.out)); err != nil {
				return err
			}
			if err := lab.StartGuest(cmd.Context(), c.Agent(cmd.Context(), args[0]), guest); err != nil {
				return err
			}
			fmt.Fprintf(a.out, "guest %s boots on host %s; it will serve at %s on the network lan\n", guest.Name, args[0], guest.Address())
			return nil
		},
	}
	g.add(cmd)
	return cmd
}

func (a *app) labCheck(o *labOptions) *cobra.Command {
	var g guestFlags
	var operations int
	var faults bool
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Start a guest on a host, serve a client, and check that dom0 computes right meanwhile",
		Args:  noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c := lab.NewClient(o.config)
			guest, err := g.guest(firstGuest, hasStock(cmd.Context(), c))
			if err != nil {
				return err
			}
			s, err := c.Status(cmd.Context())
			if err != nil {
				return err
			}
			if !s.Ready {
				return fmt.Errorf("not all hosts of the lab are up; \"holdfast lab status\" shows them")
			}
			if faults {
				return a.checkFaults(cmd.Context(), c, s, guest)
			}
			first := s.Hosts[0].Name
			say := a.steps(a.out)
			if err := c.Provide(cmd.Context(), guest, say); err != nil {
				return err
			}
			r, err := lab.Check(cmd.Context(), c.Agent(cmd.Context(), first), c.Dial, guest, operations, say)
			if err != nil {
				return err
			}
			if r.Created > 0 {
				say("%s guest with %s on host %s: created in %v", guest.Kind, guest.Service, first, r.Created.Round(100*time.Millisecond))
			}
			say("the guest answered after %v", r.Served.Round(100*time.Millisecond))
			say("client outside of the hosts: %d operations, all answers right, mean %.1f ms, longest %.1f ms", r.Operations, r.MeanMS, r.LongestMS)
			say("dom0 of host %s meanwhile: %d computations, all right", first, r.Rounds)
			return nil
		},
	}
	g.add(cmd)
	cmd.Flags().IntVar(&operations, "operations", 100, "operations of the client")
	cmd.Flags().BoolVar(&faults, "faults", false, "instead, inject every kind of fault and verify its effect from inside; host b loses its power and the data on its disks")
	return cmd
}

// checkFaults does every kind of fault to the lab, which needs its guest for that, and prints what was seen.
func (a *app) checkFaults(ctx context.Context, c *lab.Client, s lab.Status, guest lab.Guest) error {
	if s.Stock {
		return fmt.Errorf("--faults would erase the disk with the system of stock host b; start the lab without --stock")
	}
	if len(s.Hosts) < 2 || lab.HasGuests(s.Hosts[1].Name) != nil {
		return fmt.Errorf("the lab has one host; faults between hosts need two")
	}
	pool := certify.Pool{Lab: certify.OfClient(c), Guest: guest}
	domains, err := pool.Domains(ctx, s.Hosts[0].Name)
	if err != nil {
		return err
	}
	if len(domains) == 0 {
		return fmt.Errorf("host %s has no guest %s, which this needs; \"holdfast lab down\", then \"lab up --guest\", starts a lab with it", s.Hosts[0].Name, guest.Name)
	}
	say := a.steps(a.out)
	return certify.CheckFaults(ctx, pool.Lab, guest, func(seen certify.Seen) {
		mark := "ok   "
		if !seen.OK {
			mark = "WRONG"
		}
		say("%s  %s, seen from %s: %s", mark, seen.Fault, seen.From, seen.Saw)
	})
}
