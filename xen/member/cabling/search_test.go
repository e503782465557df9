package cabling

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/netns"
)

// The switch runs the kernel's spanning tree, with its shortest delay: a port forwards 4 s after it has come up. eth2 has no carrier,
// so the search does not wait for it.
func TestSearchWaitsForTheSpanningTree(t *testing.T) {
	netns.Need(t)
	id := "hf-" + rand.Text()
	a, b := netns.Host(t, id+"a"), netns.Host(t, id+"b")
	netns.Host(t, id+"lan")
	netns.Sh(t, "a="+id+"a b="+id+"b lan="+id+"lan"+`
ip -n $lan link add name switch up type bridge forward_delay 200 stp_state 1
ip -n $lan link add name port1 up master switch type veth peer name eth1 netns $a
ip -n $lan link add name port2 up master switch type veth peer name eth1 netns $b
ip -n $lan link add name unplugged type veth peer name eth2 netns $a`)
	host := Host{Folder: t.TempDir(), Kind: "veth"}
	var sponsor, candidate Report
	probing, endProbe := context.WithCancel(t.Context())
	var probe sync.WaitGroup
	probe.Go(func() {
		var err error
		b(func() { candidate, err = host.Probe(probing, nil) })
		assert.NoError(t, err)
	})
	var err error
	a(func() { sponsor, err = host.Search(t.Context(), nil, 0) })
	endProbe()
	probe.Wait()
	require.NoError(t, err)
	cables := Match(sponsor, candidate)
	require.Len(t, cables, 1)
	require.Equal(t, "eth1", cables[0].Local.Name)
}
