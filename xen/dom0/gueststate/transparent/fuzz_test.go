package transparent

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
)

// requireModest fails if run allocates far more than any real guest needs.
func requireModest(t *testing.T, run func()) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	run()
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(128<<20))
}

// busyGuest has something in each structure that a checkpoint looks at.
func busyGuest(t require.TestingT) primary {
	p := protect(t, boot(options{vcpus: 2, queues: 2, ringOrder: 1, gap: 2}))
	require.NoError(t, p.snapshot())
	for _, port := range p.openPorts() {
		p.xen.raise(port.Number)
	}
	q := newBlockQueue(p.guest, p.rings[blockRing][1], 1<<32-2)
	for operation := range byte(4) {
		q.submit(operation)
	}
	q.finish()
	q.answer(2)
	q.publish()
	r := runner{p.guest, p.cpus[1]}
	r.interrupt()
	r.useIRQStack()
	return p
}

// FuzzSource changes a guest after its kernel was verified. Each 12 bytes of the input choose a page that a checkpoint reads, a word in
// it, and that word's new value.
func FuzzSource(f *testing.F) {
	p := busyGuest(f)
	p.replicate(f)
	var targets [][][]byte // by page: the words that are not zero, and those behind them
	for _, frame := range slices.Sorted(maps.Keys(p.xen.looked)) {
		var used [][]byte
		for page, at := p.xen.page(frame), 0; at < state.PageBytes; at += 8 {
			if order.Uint64(page[at:])|order.Uint64(page[max(at-8, 0):]) != 0 {
				used = append(used, page[at:at+8])
			}
		}
		if len(used) > 0 {
			targets = append(targets, used)
		}
	}
	random := rand.NewChaCha8([32]byte{})
	for range 300 {
		seed := make([]byte, 24)
		_, _ = random.Read(seed)
		f.Add(seed)
	}
	verified := p.source.kernel
	f.Fuzz(func(t *testing.T, changes []byte) {
		for ; len(changes) >= 12; changes = changes[12:] {
			page := targets[int(changes[0])%len(targets)]
			word, value := page[int(order.Uint16(changes[1:]))%len(page)], order.Uint64(changes[4:])
			defer copy(word, bytes.Clone(word))
			old := order.Uint64(word)
			order.PutUint64(word, []uint64{value, 0, old ^ 1<<(value%64), old + uint64(int8(value)), p.Virtual(value % uint64(len(p.Memory)))}[changes[3]%5])
		}
		x := p.xen
		s, err := newSource(x, x.store, x.id, x, nil)
		require.NoError(t, err)
		s.kernel, s.settled = verified, p.openPorts()
		requireModest(t, func() {
			if s.Inspect(p.context()) != nil || s.Snapshot() != nil {
				return
			}
			if _, err := s.Frames(nil); err == nil {
				s.Patch(func(_ state.Frame, page []byte) { require.Len(t, page, state.PageBytes) })
				require.NoError(t, newSecondary(newDomain(8, nil, p.options), nil).target.Check(&state.Machine{Transparent: s.Encode()}))
			}
		})
	})
}

// FuzzTarget gives a twin a damaged checkpoint. Of the grant table, only the size is chosen.
func FuzzTarget(f *testing.F) {
	p := busyGuest(f)
	good := p.replicate(f)
	c, err := decodeCheckpoint(good.machine.Transparent)
	require.NoError(f, err)
	context, size := good.machine.Context, uint16(len(c.grants))
	f.Add(c.setup, context, size)
	f.Add(c.setup, context, size-1)
	f.Add(c.setup, context[:len(context)-8], size)
	f.Add([]byte(`{"vcpus":[{}],"storePort":1,"consolePort":2}`), context, uint16(0))
	f.Add(bytes.Replace(c.setup, []byte(`}],"eventArray"`), append(bytes.Repeat([]byte(`},{`), 50_000), `}],"eventArray"`...), 1), context, size)
	random := rand.New(rand.NewChaCha8([32]byte{}))
	for seeds := 0; seeds < 60; {
		if at := random.IntN(len(c.setup)); '0' <= c.setup[at] && c.setup[at] <= '9' {
			f.Add(slices.Concat(c.setup[:at], []byte{'1' + byte(random.IntN(9))}, c.setup[at+random.IntN(2):]), context, size)
			seeds++
		}
	}
	f.Fuzz(func(t *testing.T, setup, context []byte, size uint16) {
		synctest.Test(t, func(t *testing.T) {
			damaged := checkpoint{setup: setup, grants: append(bytes.Clone(c.grants), make([]byte, size)...)[:size]}
			s := newSecondary(newDomain(8, bytes.Clone(good.ram), p.options), &state.Machine{Context: context, Transparent: damaged.encode()})
			_ = s.target.Check(&state.Machine{Transparent: setup}) // as a header
			requireModest(t, func() {
				refused := s.target.Check(s.machine)
				resumed, err := s.target.Restore(s.machine)
				require.Positive(t, s.pauses)
				if err == nil {
					require.NoError(t, refused)
					require.Len(t, resumed, len(context))
				}
			})
		})
	})
}
