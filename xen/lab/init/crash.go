package main

import (
	"errors"
	"strconv"
	"time"

	"holdfast/xen/dom0/hypercall"
)

// runCrash ends a domain as the panic of its kernel would. The toolstack has no command for that.
func runCrash(domain string) (err error) {
	id, err := strconv.ParseUint(domain, 10, 15)
	if err != nil {
		return err
	}
	xen, err := hypercall.Open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, xen.Close()) }()
	for d := hypercall.Domain(id); ; time.Sleep(pausePoll) { // it may stand still for a checkpoint
		if err := xen.Crash(d); err != nil {
			return err
		}
		info, err := xen.Info(d)
		if errors.Is(err, hypercall.ErrNoDomain) {
			return nil // somebody has cleared it away already
		}
		if err != nil || info.Shutdown && info.Reason != hypercall.Suspended {
			return err
		}
	}
}
