// Package netdev lists a host's network devices while guests come and go, and reads and sets the VLANs of bridge ports.
package netdev

import (
	"errors"

	"github.com/vishvananda/netlink"
)

// tries bounds the time of a caller, which may be the daemon's loop.
const tries = 10

// List returns them all. The kernel tells a long list in parts, and calls it void if a device came or went between two of them.
func List() ([]netlink.Link, error) { return whole(netlink.LinkList) }

func whole[T any](list func() ([]T, error)) (all []T, err error) {
	for range tries {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}
