package memnet

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/sim"
)

const (
	timeout       = 3 * time.Second
	serverAddress = "10.0.0.2:80"
)

var clientIP, serverIP = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

// pair is a connection between two hosts.
type pair struct {
	*testing.T
	*Network
	serverHost               *Host
	clientStack, serverStack *Stack
	client, server           net.Conn
}

func withPair(t *testing.T, test func(*pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{T: t, Network: New(1, timeout)}
		p.serverHost = p.NewHost(serverIP)
		p.clientStack, p.serverStack = p.NewHost(clientIP).NewStack(), p.serverHost.NewStack()
		defer p.clientStack.Drop()
		defer p.serverStack.Drop()
		l, err := p.serverStack.Listen(t.Context(), serverAddress)
		require.NoError(t, err)
		p.client, err = p.clientStack.Dial(t.Context(), "", serverAddress)
		require.NoError(t, err)
		p.server, err = l.Accept()
		require.NoError(t, err)
		test(p)
	})
}

func (p *pair) toServer(w sim.Wire) { p.Change(clientIP, serverIP, func(old *sim.Wire) { *old = w }) }

// transfer sends so many bytes to the server, checks them, and returns how long that took.
func (p *pair) transfer(size int) time.Duration {
	sent, received, began := make([]byte, size), make([]byte, size), time.Now()
	for i := range sent {
		sent[i] = byte(i % 251)
	}
	go func() {
		_, err := p.client.Write(sent)
		assert.NoError(p, err)
	}()
	_, err := io.ReadFull(p.server, received)
	require.NoError(p, err)
	require.Equal(p, sent, received)
	synctest.Wait()
	return time.Since(began)
}

func readError(c net.Conn) error {
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestTransferTime(t *testing.T) {
	for name, c := range map[string]struct {
		wire     sim.Wire
		healAt   time.Duration
		size     int
		min, max time.Duration
	}{
		"healthy":           {size: 3 * window, min: 25 * time.Millisecond, max: 30 * time.Millisecond},
		"delay":             {wire: sim.Wire{Delay: time.Second}, size: 1, min: time.Second, max: time.Second + time.Millisecond},
		"slow":              {wire: sim.Wire{Bandwidth: 10}, size: 100 << 10, min: 9 * time.Second, max: 11 * time.Second},
		"slow until healed": {wire: sim.Wire{Bandwidth: 10}, healAt: time.Second, size: 1 << 20, min: time.Second, max: 2 * time.Second},
		"short cut":         {wire: sim.Wire{Cut: true}, healAt: time.Second, size: 1, min: time.Second, max: 2 * time.Second},
		"loss":              {wire: sim.Wire{Loss: certain / 4}, size: 1 << 20, min: 3 * timeout / 300, max: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(p *pair) {
				p.toServer(c.wire)
				if c.healAt > 0 {
					time.AfterFunc(c.healAt, p.Heal)
				}
				took := p.transfer(c.size)
				require.GreaterOrEqual(p, took, c.min)
				require.LessOrEqual(p, took, c.max)
			})
		})
	}
}

func TestCutConnectionTimesOut(t *testing.T) {
	withPair(t, func(p *pair) {
		p.Change(serverIP, clientIP, func(w *sim.Wire) { w.Cut = true })
		began := time.Now()
		p.transfer(1) // only its acknowledgement is lost
		require.ErrorIs(p, readError(p.client), syscall.ETIMEDOUT)
		require.Equal(p, timeout, time.Since(began))

		ctx, cancel := context.WithTimeout(p.Context(), time.Minute)
		defer cancel()
		_, err := p.clientStack.Dial(ctx, "", serverAddress)
		require.ErrorIs(p, err, context.DeadlineExceeded)
	})
}

func TestKilledProcessClosesItsSockets(t *testing.T) {
	withPair(t, func(p *pair) {
		p.serverStack.Close()
		require.ErrorIs(p, readError(p.client), io.EOF)
		require.ErrorIs(p, readError(p.server), net.ErrClosed)
		_, err := p.clientStack.Dial(p.Context(), "", serverAddress)
		require.ErrorIs(p, err, syscall.ECONNREFUSED)
	})
}

func TestRebootedHostResetsAtTheNextProbe(t *testing.T) {
	withPair(t, func(p *pair) {
		began := time.Now()
		p.serverStack.Drop()
		require.ErrorIs(p, readError(p.client), syscall.ECONNRESET)
		require.Equal(p, keepAlive, time.Since(began))
	})
}

func TestStoppedProcessKeepsItsConnections(t *testing.T) {
	withPair(t, func(p *pair) {
		p.serverStack.Pause(true)
		time.AfterFunc(time.Minute, func() { p.serverStack.Pause(false) })
		require.Equal(p, time.Minute, p.transfer(1))
	})
}

func TestDeadlines(t *testing.T) {
	withPair(t, func(p *pair) {
		require.NoError(p, p.client.SetDeadline(time.Now().Add(time.Second)))
		n, err := p.client.Write(make([]byte, 2*window))
		require.ErrorIs(p, err, os.ErrDeadlineExceeded)
		require.Equal(p, window, n)
		require.ErrorIs(p, readError(p.client), os.ErrDeadlineExceeded)
	})
}
