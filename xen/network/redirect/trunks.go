package redirect

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/xen/network/netdev"
)

// trunkRetry is the time between two attempts to add VLANs that a NIC has refused. Each attempt changes its filter, and makes the
// kernel report a change.
const trunkRetry = time.Minute

// trunkFailures has the recent errors of ExtendTrunks.
type trunkFailures struct {
	mu        sync.Mutex
	byNetwork map[[2]string]trunkFailure // by bridge and VLANs
}

type trunkFailure struct {
	err error
	at  time.Time
}

// ExtendTrunks has the trunks of the host's bridges carry the VLANs of these networks, and those of all guests' ports: see
// netdev.ExtendTrunk. The probes need them before a guest starts, and a restart of the network removes them.
//
// It removes none, because it cannot tell them from those that the host or its administrator needs.
func (l *Links) ExtendTrunks(networks []Network) (err error) {
	t, err := l.list()
	if err != nil {
		return err
	}
	failures := &l.trunkFailures
	failures.mu.Lock()
	defer failures.mu.Unlock()
	maps.DeleteFunc(failures.byNetwork, func(_ [2]string, f trunkFailure) bool { return time.Since(f.at) > trunkRetry })
	for _, n := range slices.Concat(networks, t.guestNetworks()) {
		if !t.trunkLacks(n) {
			continue
		}
		key := [2]string{n.Bridge, n.VLANs.String()}
		failure, failed := failures.byNetwork[key]
		if !failed {
			failure = trunkFailure{netdev.ExtendTrunk(t.byName[n.Bridge], n.VLANs), time.Now()}
			l.expire() // the kernel's notification may come after the caller's next look
		}
		if failure.err != nil {
			failures.byNetwork[key] = failure
			err = errors.Join(err, failure.err)
		}
	}
	return err
}

// guestNetworks returns those of the ports that lead to guests, also to guests that are not the pool's, in a stable order.
func (t topology) guestNetworks() (networks []Network) {
	for _, index := range slices.Sorted(maps.Keys(t.byIndex)) {
		port := t.byIndex[index]
		if bridge := t.byIndex[port.Attrs().MasterIndex]; bridge != nil && !netdev.IsUplink(port) {
			networks = append(networks, Network{Bridge: bridge.Attrs().Name, VLANs: t.ports[index].VLANs})
		}
	}
	return networks
}

// trunkLacks reports whether a network's bridge has a trunk, which lacks one of its VLANs.
func (t topology) trunkLacks(n Network) bool {
	bridge := t.byName[n.Bridge]
	name, has := netdev.Trunk(bridge)
	trunk := t.byName[name]
	if !has || trunk == nil || trunk.Attrs().MasterIndex != bridge.Attrs().Index {
		return false
	}
	if t.known[name].Attaching { // a repair is setting its VLANs
		return false
	}
	return len(netdev.LackedByTrunk(t.ports[trunk.Attrs().Index], n.VLANs)) > 0
}
