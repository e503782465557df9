package sharedstorage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/hypervisor"
)

// storage has guests that can write. meanwhile runs when they have been listed.
type storage struct {
	hypervisor.SharedStorage
	writers   []string
	meanwhile func()
}

func (s *storage) Writers() ([]string, error) {
	if s.meanwhile != nil {
		s.meanwhile()
	}
	return s.writers, nil
}

// The other home claims a VM that has just been taken in, so the engine neither begins a round nor stops the watchdog.
func TestTimersOfAGuestThatIsClaimedBeforeItsFirstRound(t *testing.T) {
	takeIn := func(h *Host, guest string) error {
		defer h.joined(guest)
		return h.Join(guest)
	}
	for name, c := range map[string]struct {
		writers   []string
		meanwhile func(*Host) error
		running   bool
	}{
		"the guest is gone":      {},
		"it may still write":     {writers: []string{"db"}, running: true},
		"another one is joining": {meanwhile: func(h *Host) error { return h.Join("web") }, running: true},
		"another one has joined": {meanwhile: func(h *Host) error { return takeIn(h, "web") }, running: true},
		"the engine begins a round": {meanwhile: func(h *Host) error {
			h.perform(&model.Effect{Kind: model.EffectWatchdogNext, Count: 30_000})
			return nil
		}, running: true},
	} {
		t.Run(name, func(t *testing.T) {
			n, s := nodetest.Open(t), &storage{writers: c.writers}
			h := &Host{node: n, storage: s, watchdog: watchdog{device: &xen{calls: 100}}, joining: map[string]bool{}}
			require.NoError(t, takeIn(h, "db"))
			nodetest.Run(t, n)
			if c.meanwhile != nil {
				s.meanwhile = func() {
					var err error
					require.NoError(t, n.Do(func() { err = c.meanwhile(h) }))
					require.NoError(t, err)
				}
			}
			h.stopUnused()
			require.Equal(t, c.running, h.watchdog.armed())
		})
	}
}
