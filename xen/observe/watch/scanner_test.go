package watch

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// slowHost has one guest, and a hypervisor that answers only while gate lets it.
type slowHost struct {
	gate             chan struct{}
	scans, described atomic.Int32
}

func (h *slowHost) UnmanagedGuests() (map[string]bool, error) {
	h.scans.Add(1)
	<-h.gate
	return map[string]bool{"web": true}, nil
}

func (h *slowHost) DescribeGuest(name string, running bool) *v1.Guest {
	h.described.Add(1)
	return &v1.Guest{Name: name, Running: running}
}

func TestScannerDoesNotWaitForAHungHypervisor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &slowHost{gate: make(chan struct{}, 1)}
		s := scanner{source: h}
		h.gate <- struct{}{}
		require.Len(t, s.guests(t.Context()).Guests, 1)

		for range 6 {
			time.Sleep(time.Second)
			began := time.Now()
			s.guests(t.Context())
			require.Equal(t, scanWait, time.Since(began))
		}
		require.Equal(t, guestList{Error: "its hypervisor has not answered yet"}, s.guests(t.Context()))
		require.EqualValues(t, 2, h.scans.Load(), "scans do not pile up")

		close(h.gate)
		require.Len(t, s.guests(t.Context()).Guests, 1)
		require.EqualValues(t, 1, h.described.Load(), "the description is kept")
	})
}
