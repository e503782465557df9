package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"holdfast/xen/dom0/hypercall"
)

// pausePoll is how often a domain is looked at. Each look costs a busy emulated host a millisecond, and pauses there last for hundreds.
const pausePoll = 20 * time.Millisecond

// runPauses prints one line for each time that a domain stood still and went on: the time at which it did, and for how
// long, both in microseconds. It ends with the domain.
func runPauses(domain string) (err error) {
	id, err := strconv.ParseUint(domain, 10, 15)
	if err != nil {
		return err
	}
	xen, err := hypercall.Open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, xen.Close()) }()
	out := bufio.NewWriter(os.Stdout)
	start := time.Now()
	var since time.Time
	for tick := time.NewTicker(pausePoll); ; <-tick.C {
		info, err := xen.Info(hypercall.Domain(id))
		now := time.Now()
		if err != nil {
			return err
		}
		still := info.Paused || info.Shutdown
		switch {
		case still && since.IsZero():
			since = now
		case !still && !since.IsZero():
			fmt.Fprintln(out, since.Sub(start).Microseconds(), now.Sub(since).Microseconds())
			if err := out.Flush(); err != nil {
				return err
			}
			since = time.Time{}
		}
	}
}
