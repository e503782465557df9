package platform

import (
	"errors"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// host is Xen and xenstore with one domain.
type host struct {
	params  map[uint32]uint64
	tsc     hypercall.TSC
	policy  hypercall.Policy
	target  string
	watcher func(string)
	refuses error // any policy
	sets    int
}

func newHost() *host {
	return &host{
		params: map[uint32]uint64{storeFrame: 0xfeffc, consoleFrame: 0xfefff, ioreqServerFrame: 0xfeff0, ioreqServerCount: 2},
		tsc:    hypercall.TSC{KHz: 3_000_000}, policy: hypercall.Policy{Leaves: []byte("own")}, target: "1024",
	}
}

func (h *host) Param(_ hypercall.Domain, index uint32) (uint64, error) { return h.params[index], nil }
func (h *host) TSC(hypercall.Domain) (hypercall.TSC, error)            { return h.tsc, nil }
func (h *host) Policy(hypercall.Domain) (hypercall.Policy, error)      { return h.policy, nil }
func (h *host) Read(string) (string, error)                            { return h.target, nil }

func (h *host) SetParam(_ hypercall.Domain, index uint32, value uint64) error {
	h.params[index] = value
	h.sets++
	return nil
}

func (h *host) SetTSC(_ hypercall.Domain, t hypercall.TSC) error {
	h.tsc = t
	return nil
}

func (h *host) SetPolicy(_ hypercall.Domain, p hypercall.Policy) error {
	h.policy = p
	h.sets++
	return h.refuses
}

func (h *host) Write(path, value string) error {
	if h.target = value; h.watcher != nil {
		h.watcher(path)
	}
	return nil
}

func (h *host) Watch(path string, call func(string)) (func() error, error) {
	h.watcher = call
	call(path)
	return func() error { return nil }, nil
}

func connect(t testing.TB, a, b *host) (*Source, *Target) {
	source, err := NewSource(a, a, 1)
	require.NoError(t, err)
	target, err := NewTarget(b, b, 2)
	require.NoError(t, err)
	return source, target
}

func take(t testing.TB, s *Source) []byte {
	_, err := s.NewTargets()
	require.NoError(t, err)
	platform, err := s.Take()
	require.NoError(t, err)
	return platform
}

func TestTwinGetsThePlatformOfItsGuest(t *testing.T) {
	a, b := newHost(), newHost()
	a.tsc, a.policy = hypercall.TSC{KHz: 2_100_000, Incarnation: 1, ElapsedNS: 5}, hypercall.Policy{Leaves: []byte("cpuid"), MSRs: []byte("msr")}
	a.params[viridian] = 0x1f
	source, target := connect(t, a, b)
	require.NoError(t, target.Configure(take(t, source)))
	require.Equal(t, a.policy, b.policy, "before any failover")

	maps.Copy(a.params, map[uint32]uint64{acpiPorts: 1, generationID: 0xfc001028, vm86TSS: 0x80_fc000000}) // firmware runs
	require.NoError(t, a.Write("", "512"))
	require.NoError(t, target.Configure(take(t, source)))
	sets := b.sets
	require.NoError(t, target.Load(take(t, source)))
	require.Equal(t, sets, b.sets, "what is there is not set again")
	require.Equal(t, a.params, b.params)
	require.Equal(t, a.tsc, b.tsc)
	require.Equal(t, "512", b.target)
	require.Equal(t, []state.Frame{0xfeffc, 0xfefff, 0xfeff0, 0xfeff1}, target.Rings())
}

func TestUnfitHostIsFoundBeforeAFailover(t *testing.T) {
	a, b := newHost(), newHost()
	source, target := connect(t, a, b)
	b.refuses = errors.New("no such leaf")
	require.ErrorIs(t, target.Configure(take(t, source)), b.refuses)

	a.params[storeFrame]++
	b.refuses = nil
	source, target = connect(t, a, b)
	require.ErrorContains(t, target.Configure(take(t, source)), "HVM parameter 1 is 0xfeffc, and that of the guest 0xfeffd")
}

func TestEarlierVersionSendsNoPlatform(t *testing.T) {
	b := newHost()
	_, target := connect(t, newHost(), b)
	require.NoError(t, target.Load(nil))
	require.Equal(t, newHost(), b)
}

func TestTargetsAreCounted(t *testing.T) {
	a := newHost()
	source, _ := connect(t, a, newHost())
	for _, want := range []int{0, 2, 1, 0} {
		for range want {
			require.NoError(t, a.Write("", "512"))
		}
		n, err := source.NewTargets()
		require.NoError(t, err)
		require.Equal(t, want, n)
	}
}

// Whatever the other host sends, the twin's rings stay where they are.
func FuzzLoad(f *testing.F) {
	source, _ := connect(f, newHost(), newHost())
	f.Add(take(f, source))
	f.Add([]byte(`{"params":{"1":7}}`))
	f.Fuzz(func(t *testing.T, platform []byte) {
		b := newHost()
		_, target := connect(t, newHost(), b)
		_ = target.Load(platform)
		for _, index := range rings {
			require.Equal(t, newHost().params[index], b.params[index])
		}
	})
}
