package capture

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// hvmGuest is an HVM guest with Xen's drivers, on a host whose xenstored outlasts its daemons.
type hvmGuest struct {
	devices
	t          *testing.T
	store      *xenstore.Store
	storeFails atomic.Bool
	changes    atomic.Int32 // of the store

	suspended, itself bool
	results           int // how often RAX was written
	infos, resumes    outcomes
	waitsForDevice    bool
}

func newHVMGuest(t *testing.T) *hvmGuest {
	here, there := net.Pipe()
	h := &hvmGuest{t: t, store: xenstore.Use(here)}
	go h.serve(there)
	t.Cleanup(func() { require.NoError(t, h.store.Close()) })
	return h
}

func (h *hvmGuest) serve(conn net.Conn) {
	const typeRemove, typeError = 13, 16
	for nodes, head := map[string]bool{}, make([]byte, 16); ; {
		_, headErr := io.ReadFull(conn, head)
		body := make([]byte, binary.LittleEndian.Uint32(head[12:]))
		if _, err := io.ReadFull(conn, body); headErr != nil || err != nil {
			return
		}
		path, _, _ := strings.Cut(string(body), "\x00")
		kind, answer := binary.LittleEndian.Uint32(head), "OK\x00"
		switch {
		case h.storeFails.Load():
			kind, answer = typeError, "EIO\x00"
		case kind == typeRead && !nodes[path]:
			kind, answer = typeError, "ENOENT\x00"
		case kind == typeWrite, kind == typeRemove:
			nodes[path] = kind == typeWrite
			h.changes.Add(1)
		}
		binary.LittleEndian.PutUint32(head, kind)
		binary.LittleEndian.PutUint32(head[12:], uint32(len(answer)))
		if _, err := conn.Write(append(head, answer...)); err != nil {
			return
		}
	}
}

func (h *hvmGuest) Alive() error                              { return nil }
func (h *hvmGuest) HasDrivers(hypercall.Domain) (bool, error) { return true, nil }

func (h *hvmGuest) Info(hypercall.Domain) (hypercall.Info, error) {
	return hypercall.Info{Shutdown: h.suspended && !h.waitsForDevice, Reason: hypercall.Suspended}, h.infos.next()
}

func (h *hvmGuest) Suspend(d hypercall.Domain) error {
	_, err := h.store.Read(outsideMark(d))
	require.NoError(h.t, err, "a daemon that ended now would leave no mark")
	h.suspended = true
	return nil
}

func (h *hvmGuest) SetResult(_ hypercall.Domain, value uint64) error {
	require.True(h.t, h.itself, "RAX was written, although the guest is not in its hypercall")
	require.EqualValues(h.t, 1, value)
	h.results++
	return nil
}

func (h *hvmGuest) Resume(hypercall.Domain) error {
	err := h.resumes.next()
	if err == nil {
		h.suspended, h.itself = false, false
	}
	return err
}

// daemon returns the suspender of a daemon that has just started.
func (h *hvmGuest) daemon() *suspender {
	return &suspender{xen: h, store: h.store, domain: 7, model: h}
}

// TestNextDaemonResumesAnyGuest goes through all short histories of checkpoints, in which a daemon may end while the guest is suspended.
func TestNextDaemonResumesAnyGuest(t *testing.T) {
	const checkpoints = 4
	for history := range 1 << (2 * checkpoints) {
		synctest.Test(t, func(t *testing.T) {
			h := newHVMGuest(t)
			s, cooperative := h.daemon(), 0
			for i := range checkpoints {
				itself, ends := history>>(2*i)&1 != 0, history>>(2*i)&2 != 0
				resume := s.thaw
				if itself {
					require.NoError(t, s.handOver())
					h.suspended, h.itself, cooperative, resume = true, true, cooperative+1, newCooperative(h, h.store, 7).Resume
				} else {
					require.NoError(t, s.freeze(t.Context()))
					require.True(t, h.suspended)
				}
				if ends {
					s, resume = h.daemon(), func() error { return resumeAny(h, h.store, 7) }
				}
				require.NoError(t, resume())
				require.False(t, h.suspended)
				require.Equal(t, cooperative, h.results, "history %08b", history)
			}
		})
	}
}

func TestMarkChangesOnlyWithTheMethod(t *testing.T) {
	h := newHVMGuest(t)
	s := h.daemon()
	for range 3 {
		require.NoError(t, errors.Join(s.freeze(t.Context()), s.thaw()))
	}
	require.NoError(t, errors.Join(s.handOver(), s.handOver()))
	require.EqualValues(t, 2, h.changes.Load())
}

func TestNothingHappensToAGuestWhoseMarkIsInDoubt(t *testing.T) {
	h := newHVMGuest(t)
	s := h.daemon()
	h.storeFails.Store(true)
	require.Error(t, s.freeze(t.Context()))
	require.False(t, h.suspended)

	h.storeFails.Store(false)
	require.NoError(t, s.freeze(t.Context()))
	h.storeFails.Store(true)
	require.Error(t, resumeAny(h, h.store, 7))
	require.True(t, h.suspended)
	require.Error(t, s.handOver())

	h.storeFails.Store(false)
	require.NoError(t, errors.Join(s.thaw(), s.handOver()))
	h.suspended, h.itself = true, true
	require.NoError(t, resumeAny(h, h.store, 7))
	require.Equal(t, 1, h.results)
}

func TestGuestThatWaitsForADeviceRunsOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHVMGuest(t)
		h.waitsForDevice = true
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, h.daemon().freeze(ctx), hypervisor.ErrStands)
		require.False(t, h.suspended)
	})
}
