package capture

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// asked is a xenstored with the one path at which a guest is asked for something. The guest looks there when the path was read some times.
type asked struct {
	value string
	reads int
	taken []string // by the guest
}

// The types of messages of xs_wire.h.
const (
	typeRead  = 2
	typeWrite = 11
)

func (r *asked) serve(conn net.Conn) {
	for {
		head := make([]byte, 16)
		if _, err := io.ReadFull(conn, head); err != nil {
			return
		}
		body := make([]byte, binary.LittleEndian.Uint32(head[12:]))
		if _, err := io.ReadFull(conn, body); err != nil {
			return
		}
		answer := "OK\x00"
		switch binary.LittleEndian.Uint32(head) {
		case typeRead:
			if r.reads++; r.reads == 3 {
				r.taken, r.value = append(r.taken, r.value), ""
			}
			answer = r.value
		case typeWrite:
			_, r.value, _ = strings.Cut(string(body), "\x00")
		}
		binary.LittleEndian.PutUint32(head[12:], uint32(len(answer)))
		if _, err := conn.Write(append(head, answer...)); err != nil {
			return
		}
	}
}

// TestSuspensionComesAfterOtherRequests: a guest that was asked to power itself off sees that, however soon a checkpoint follows. A suspension that is
// taken back takes nothing else with it.
func TestSuspensionComesAfterOtherRequests(t *testing.T) {
	here, there := net.Pipe()
	r := &asked{value: PowerOff}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r.serve(there)
	}()
	c := newCooperative(nil, xenstore.Use(here), 7)
	require.NoError(t, Ask(t.Context(), c.store, 7, suspend))
	request, err := c.store.Read(requests(7))
	require.NoError(t, err)
	require.Equal(t, suspend, request)
	require.NoError(t, c.store.Write(requests(7), "reboot"))
	require.NoError(t, c.takeBack())
	require.NoError(t, c.store.Close())
	<-ended
	require.Equal(t, []string{PowerOff}, r.taken)
	require.Equal(t, "reboot", r.value)
}

// TestGuestThatBootsStillHearsThatItIsToEnd: it looks at requests only when it has booted. A checkpoint that comes meanwhile fails, and is tried again.
func TestGuestThatBootsStillHearsThatItIsToEnd(t *testing.T) {
	here, there := net.Pipe()
	r := &asked{value: PowerOff, reads: 3} // it has looked already, and does so no more
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r.serve(there)
	}()
	store := xenstore.Use(here)
	require.ErrorIs(t, Ask(t.Context(), store, 7, suspend), hypervisor.ErrStands)
	require.NoError(t, store.Close())
	<-ended
	require.Equal(t, PowerOff, r.value)
}

// TestRequestToPowerOffIsWithdrawn: Windows has stopped listening, and the request would block its checkpoints.
func TestRequestToPowerOffIsWithdrawn(t *testing.T) {
	for name, c := range map[string]struct {
		guest asked
		taken bool
	}{
		"it does not look":             {guest: asked{reads: 3}},
		"it has ignored the last one":  {guest: asked{value: PowerOff, reads: 3}},
		"it listens without saying so": {guest: asked{reads: -2}, taken: true},
	} {
		here, there := net.Pipe()
		var server sync.WaitGroup
		server.Go(func() { c.guest.serve(there) })
		store := xenstore.Use(here)
		taken, err := OfferPowerOff(store, 7)
		require.NoError(t, errors.Join(err, store.Close()))
		server.Wait()
		require.Equal(t, c.taken, taken, name)
		require.Empty(t, c.guest.value, name)
	}
}
