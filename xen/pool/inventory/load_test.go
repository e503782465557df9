package inventory

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
)

func TestLoadIsThatOfDomainsInBothSamples(t *testing.T) {
	ran := func(id int, name string, seconds time.Duration) hypervisor.CPUTime {
		return hypervisor.CPUTime{ID: id, Name: name, Time: seconds * time.Second}
	}
	began := time.Now()
	from := &cpuSample{began, []hypervisor.CPUTime{ran(0, "Domain-0", 100), ran(1, "db", 50), ran(2, "rebooted", 1), ran(3, "ended", 9)}}
	to := &cpuSample{began.Add(10 * time.Second), []hypervisor.CPUTime{ran(0, "Domain-0", 105), ran(1, "db", 65), ran(4, "rebooted", 3), ran(5, "new", 2)}}
	require.Equal(t, &cluster.Load{Host: 2, Domains: map[string]float32{"Domain-0": 0.5, "db": 1.5}}, loadBetween(from, to))
}
