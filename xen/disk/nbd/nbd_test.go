package nbd_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/nbd"
)

var be = binary.BigEndian

// memory is a served disk in memory.
type memory struct {
	mu     sync.Mutex
	data   []byte
	writes int
}

func (m *memory) handle(r *nbd.Request, _ bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch r.Op {
	case nbd.Read:
		r.Reply(nil, bytes.Clone(m.data[r.Offset:r.Offset+int64(r.Length)]))
	case nbd.Write:
		m.writes++
		copy(m.data[r.Offset:], r.Data)
		r.Reply(nil)
	default:
		r.Reply(nil)
	}
}

func (m *memory) export() *nbd.Export {
	return &nbd.Export{Name: "db", Size: int64(len(m.data)), Handle: m.handle, Room: nbd.NewRoom(1 << 20)}
}

// connect returns the client's end of a connection, and a channel with the end of the server's.
func connect(t *testing.T, e *nbd.Export) (net.Conn, chan error) {
	client, server := net.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- e.Serve(context.Background(), server) }()
	t.Cleanup(func() { _ = client.Close() })
	require.NoError(t, client.SetDeadline(time.Now().Add(10*time.Second)))
	return client, ended
}

// begin agrees on the export, so that requests follow.
func begin(t *testing.T, conn net.Conn) {
	read(t, conn, 18)
	_, err := conn.Write([]byte("\x00\x00\x00\x03IHAVEOPT\x00\x00\x00\x01\x00\x00\x00\x02db"))
	require.NoError(t, err)
	read(t, conn, 10)
}

func read(t *testing.T, conn net.Conn, n int) []byte {
	b := make([]byte, n)
	_, err := io.ReadFull(conn, b)
	require.NoError(t, err)
	return b
}

func request(command uint16, at uint64, length uint32) []byte {
	b := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, 0x25609513), 0), command)
	return be.AppendUint32(be.AppendUint64(be.AppendUint64(b, 7), at), length)
}

// TestBadRequests: what cannot be is refused, and nothing is written.
func TestBadRequests(t *testing.T) {
	m := &memory{data: make([]byte, 1<<20)}
	conn, _ := connect(t, m.export())
	begin(t, conn)
	for _, c := range []struct {
		name    string
		command uint16
		at      uint64
		length  uint32
		want    uint32
	}{
		{"read past the end", 0, 1<<20 - 512, 1024, 22},
		{"write past the end", 1, 1<<20 - 512, 1024, 28},
		{"write far past the end", 1, 1<<63 + 512, 512, 28},
		{"write of half a sector", 1, 0, 256, 22},
		{"write between sectors", 1, 100, 512, 22},
		{"read of nothing", 0, 0, 0, 22},
		{"read of too much", 0, 0, 1 << 30, 22},
		{"flush of a part", 3, 512, 0, 22},
		{"a command that is not offered", 4, 0, 512, 22},
		{"a good write", 1, 512, 512, 0},
	} {
		b := request(c.command, c.at, c.length)
		if c.command == 1 {
			b = append(b, bytes.Repeat([]byte{1}, int(c.length))...)
		}
		_, err := conn.Write(b)
		require.NoError(t, err, c.name)
		require.Equal(t, c.want, be.Uint32(read(t, conn, 16)[4:]), c.name)
	}
	require.Equal(t, 1, m.writes)
	require.Equal(t, 512, bytes.Count(m.data, []byte{1}))
}

// TestHalfMessages: a connection that ends within a message, or speaks something else, changes nothing.
func TestHalfMessages(t *testing.T) {
	m := &memory{data: make([]byte, 1<<20)}
	whole := append(request(1, 0, 4096), make([]byte, 4096)...)
	for _, n := range []int{0, 3, 27, 28, 4000} {
		conn, ended := connect(t, m.export())
		begin(t, conn)
		_, err := conn.Write(whole[:n])
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		<-ended
	}
	conn, ended := connect(t, m.export())
	begin(t, conn)
	_, err := conn.Write(bytes.Repeat([]byte("GET / HTTP/1.1\r\n"), 2))
	require.NoError(t, err)
	require.ErrorIs(t, <-ended, nbd.ErrClient)
	require.Zero(t, m.writes)
}

// TestManyRequests: so many requests are under way together as whoever serves them has places for. The others wait, and none is lost.
func TestManyRequests(t *testing.T) {
	const all = 2*nbd.Most + 1
	begun := make(chan *nbd.Request, all)
	e := &nbd.Export{Name: "db", Size: 1 << 20, Room: nbd.NewRoom(1 << 20), Handle: func(r *nbd.Request, _ bool) { begun <- r }}
	conn, _ := connect(t, e)
	begin(t, conn)
	go func() { _, _ = conn.Write(bytes.Repeat(request(3, 0, 0), all)) }()
	var under []*nbd.Request
	for range nbd.Most {
		under = append(under, <-begun)
	}
	select {
	case <-begun:
		require.Fail(t, "there is no place for more")
	case <-time.After(50 * time.Millisecond):
	}
	go func() {
		for _, r := range under {
			r.Reply(nil)
		}
		for range all - nbd.Most {
			(<-begun).Reply(nil)
		}
	}()
	read(t, conn, 16*all)
}

func FuzzServe(f *testing.F) {
	f.Add(append([]byte("\x00\x00\x00\x03IHAVEOPT\x00\x00\x00\x01\x00\x00\x00\x02db"), request(0, 0, 512)...))
	f.Add([]byte("\x00\x00\x00\x01IHAVEOPT\x00\x00\x00\x07\x00\x00\x00\x08\x00\x00\x00\x02db\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		m := &memory{data: make([]byte, 8<<10)}
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, client) }()
		go func() {
			_, _ = client.Write(b)
			_ = client.Close()
		}()
		_ = m.export().Serve(context.Background(), server)
	})
}

// A server that ends costs its client no error.
func TestAnEndIsNoAnswer(t *testing.T) {
	e := &nbd.Export{Name: "db", Size: 1 << 20, Room: nbd.NewRoom(1 << 20), Handle: func(r *nbd.Request, _ bool) { r.Reply(net.ErrClosed) }}
	conn, _ := connect(t, e)
	begin(t, conn)
	_, err := conn.Write(request(3, 0, 0))
	require.NoError(t, err)
	said, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Empty(t, said)
}

// TestWritesAreConfirmedTogether: each client hears of its own, and their room is free for the next ones.
func TestWritesAreConfirmedTogether(t *testing.T) {
	asked := make(chan *nbd.Request, 3)
	e := &nbd.Export{Name: "db", Size: 1 << 20, Handle: func(r *nbd.Request, _ bool) { asked <- r }, Room: nbd.NewRoom(3 * 512)}
	one, _ := connect(t, e)
	other, _ := connect(t, e)
	begin(t, one)
	begin(t, other)
	for range 2 {
		clients := []net.Conn{one, one, other}
		var writes []*nbd.Request
		for cookie, conn := range clients {
			b := append(request(1, 0, 512), make([]byte, 512)...)
			be.PutUint64(b[8:], uint64(cookie))
			_, err := conn.Write(b)
			require.NoError(t, err)
			writes = append(writes, <-asked)
		}
		nbd.Confirm(writes)
		for cookie, conn := range clients {
			require.Equal(t, be.AppendUint64([]byte("\x67\x44\x66\x98\x00\x00\x00\x00"), uint64(cookie)), read(t, conn, 16))
		}
	}
}

// TestVirtualTime: a client that reads no replies blocks neither Reply nor the bubble's clock, and no goroutine outlives Serve.
func TestVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memory{data: make([]byte, 1<<20)}
		client, server := net.Pipe()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		ended := make(chan error)
		go func() { ended <- m.export().Serve(ctx, server) }()
		begin(t, client)
		for range 3 {
			_, err := client.Write(append(request(1, 0, 512), make([]byte, 512)...))
			require.NoError(t, err)
		}
		<-ended
		require.ErrorIs(t, ctx.Err(), context.DeadlineExceeded)
		require.Equal(t, 3, m.writes)
	})
}
