package inventory

import (
	"time"

	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
)

// Each host measures its own load, at a rate that does not depend on how many people look. The figures stay in its memory, and reach
// the other members with the reports that a status asks for anyway.

// loadInterval is the time over which the load is averaged.
const loadInterval = 10 * time.Second

// cpuSample is what the hypervisor said at one moment.
type cpuSample struct {
	at    time.Time
	times []hypervisor.CPUTime
}

// Load returns this host's, or nil if there is no recent measurement. The caller must not change it.
func (inv *Inventory) Load() *cluster.Load {
	if time.Since(inv.loadAt) > 3*loadInterval {
		return nil
	}
	return inv.load
}

// watchLoad measures until the node ends. It is not for the loop.
func (inv *Inventory) watchLoad() {
	var last *cpuSample
	for ok := true; ok; ok = inv.node.Sleep(loadInterval) {
		times, err := inv.cfg.CPUMeter.CPUTimes()
		if err != nil {
			inv.node.Log().Debug("cannot measure this host's load", "error", err)
			continue
		}
		next := &cpuSample{time.Now(), times}
		if last != nil {
			load := loadBetween(last, next)
			inv.node.Post(func() { inv.load, inv.loadAt = load, next.at })
		}
		last = next
	}
}

// loadBetween leaves out the domains that did not exist all the time.
func loadBetween(from, to *cpuSample) *cluster.Load {
	type domain struct {
		id   int
		name string
	}
	before := map[domain]time.Duration{}
	for _, t := range from.times {
		before[domain{t.ID, t.Name}] = t.Time
	}
	load := &cluster.Load{Domains: map[string]float32{}}
	for _, t := range to.times {
		if earlier, existed := before[domain{t.ID, t.Name}]; existed && t.Time >= earlier {
			cpus := float32((t.Time - earlier).Seconds() / to.at.Sub(from.at).Seconds())
			load.Host += cpus
			load.Domains[t.Name] += cpus
		}
	}
	return load
}
