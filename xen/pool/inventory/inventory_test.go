package inventory

import (
	"crypto/ed25519"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/testbed/memory"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// startAlone returns the inventory of a running host without peers or VMs.
func startAlone(t *testing.T) (*Inventory, *memory.Host) {
	_, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	n, h, state := nodetest.Open(t), (&memory.Network{}).NewHost(), t.TempDir()
	log := events.Open("a", state, "", slog.New(slog.DiscardHandler))
	t.Cleanup(log.Close)
	c, err := cluster.Open(cluster.Config{Node: n, Events: log, Version: "1.2", State: state, Key: key, Silence: time.Second, Clock: time.Now})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	inv := New(Config{
		Node: n, Events: log, Cluster: c, Health: health.NewMonitor(1, 1), Hypervisor: h, Toolstack: guestconfig.XL(h),
		Guests: guest.NewHost(guest.Config{Node: n}), Volumes: volume.NewStore(volume.Config{Node: n, Folder: state}),
	})
	nodetest.Run(t, n)
	return inv, h
}

func TestMachinesSaysWhatAHostLacks(t *testing.T) {
	inv, h := startAlone(t)
	h.Change(func(m *hypervisor.Machine) { m.Free = 1 << 30 })
	h.Fail(memory.Preparing, 1)
	m := inv.Machines(t.Context(), "name = 'db'")[1]
	require.NotEmpty(t, m.Lacks)
	require.Empty(t, m.Unsupported)
	require.NotNil(t, m.DiskRoom)

	var cached Member
	require.NoError(t, inv.node.Do(func() { cached = inv.Member(1) }))
	require.Equal(t, "1.2", cached.Version)
	require.Equal(t, uint64(1<<30), cached.Free)

	h.Fail(memory.Describing, 1)
	require.Empty(t, inv.Machines(t.Context(), ""), "a host whose toolstack fails is left out")
}

// Only one host fails at a time, so the candidates of different hosts do not compete for memory.
func TestCandidatesOfOneHostShareTheFreeMemory(t *testing.T) {
	inv, _ := startAlone(t)
	on := func(host model.NodeID, name string) candidate {
		return candidate{definition: hypervisor.Definition{Name: name, Config: "memory = 512"}, host: host}
	}
	candidates := []candidate{on(2, "db"), on(3, "web"), on(2, "mail")}
	for range 2 {
		found := inv.checkCandidates(t.Context(), candidates, &hypervisor.Machine{Free: 600 << 20})
		require.Len(t, found, 1)
		require.Contains(t, found["mail"], "600 MiB")
	}
	reported, _, _, _ := inv.cfg.Events.After("")
	require.Len(t, reported, 1)
	require.Empty(t, inv.checkCandidates(t.Context(), candidates, &hypervisor.Machine{Balloons: true}))
}

// A host that is short of memory creates no domain ahead of a failover, which then takes longer.
func TestUnbootableStoppedVMDelaysNoFailover(t *testing.T) {
	inv, h := startAlone(t)
	for _, off := range []bool{false, true} {
		h.Fail(memory.Preparing, 1)
		db := candidate{definition: hypervisor.Definition{Name: "db", Config: "memory = 512"}, off: off}
		require.Len(t, inv.checkCandidates(t.Context(), []candidate{db}, &hypervisor.Machine{Balloons: true}), 1)
		require.Equal(t, !off, inv.ShortOfMemory())
	}
}

func TestHostSaysThatItHasNotCheckedYet(t *testing.T) {
	inv, _ := startAlone(t)
	for _, unchecked := range []bool{true, false} {
		var r *cluster.Readiness
		require.NoError(t, inv.node.Do(func() { r = inv.Readiness() }))
		require.Equal(t, unchecked, r.Unchecked)
		inv.answerMachine(t.Context(), "", &cluster.Reply{})
	}
}

func TestFailingToolstackIsNotAskedAtEveryLogEntry(t *testing.T) {
	const entries = 20
	inv, h := startAlone(t)
	h.Fail(memory.Describing, entries)
	began := time.Now()
	go inv.watchCandidates()
	for range entries {
		inv.checkDue <- struct{}{}
	}
	asked := entries - h.Failing(memory.Describing)
	require.Positive(t, asked)
	require.LessOrEqual(t, asked, 1+int(time.Since(began)/cluster.CheckInterval))
}

func TestHomeStateCountsOnlyInItsGeneration(t *testing.T) {
	inv, _ := startAlone(t)
	c := pool.Config{VM: 7, Gen: 5, Off: true, Primary: 1, Homes: model.Nodes(1, 2)}
	note := func(state cluster.HomeState) (ended bool, unsettled model.NodeSet) {
		inv.NoteHomes(c.VM, map[model.NodeID]cluster.HomeState{1: state})
		require.NoError(t, inv.node.Do(func() { ended, unsettled = inv.PeerGuestEnded(&c), inv.Unsettled(&c) }))
		return ended, unsettled
	}
	ended, unsettled := note(cluster.HomeState{Gen: 4, Settled: true})
	require.False(t, ended)
	require.Equal(t, model.Nodes(1), unsettled, "host 2 is not heard")

	note(cluster.HomeState{Gen: 5, Settled: true})
	ended, unsettled = note(cluster.HomeState{Gen: 4, Guest: true})
	require.True(t, ended, "a late reply does not replace a newer one")
	require.Empty(t, unsettled)
}
