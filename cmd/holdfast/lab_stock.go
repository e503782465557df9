//go:build linux && !nolab

package main

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"holdfast/xen/lab"
)

// machines returns the stock machines that the flags ask for; nil for the lab's small ones.
func (f *stockFlags) machines() (*lab.Stock, error) {
	if !f.stock {
		if f.given() {
			return nil, errors.New("--xen and --package describe stock machines; they need --stock")
		}
		return nil, nil
	}
	s := &lab.Stock{Xen: f.xen}
	if f.deb == "" {
		return s, nil
	}
	var err error
	s.Package, err = filepath.Abs(f.deb) // the lab's process has another folder
	return s, err
}

// hasStock reports whether a lab runs and has stock machines.
func hasStock(ctx context.Context, c *lab.Client) bool {
	s, err := c.Status(ctx)
	return err == nil && s.Stock
}

// stockGuest returns the guest that the flags describe on stock hosts.
func (g *guestFlags) stockGuest(name string) (lab.Guest, error) {
	if g.flags.Changed("on") {
		return lab.Guest{}, errors.New("--on: a stock guest gets an LVM volume of its name")
	}
	out := lab.StockGuest(name)
	out.Kind, out.Number, out.VCPUs, out.Memory = lab.Kind(g.kind), g.Number, g.VCPUs, cmp.Or(g.Memory, out.Memory)
	if g.flags.Changed("service") {
		out.Service = lab.Service(g.service)
	}
	return out, out.Validate()
}
