package nbd_test

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/nbd"
)

// slowDisk takes a millisecond for each request that its reader carries out. The test answers them.
type slowDisk struct {
	t      *testing.T
	client net.Conn
	asked  chan *nbd.Request
	alone  chan bool
}

func newSlowDisk(t *testing.T) *slowDisk {
	d := &slowDisk{t: t, asked: make(chan *nbd.Request), alone: make(chan bool)}
	e := &nbd.Export{Name: "db", Size: 1 << 20, Room: nbd.NewRoom(1 << 20), Handle: func(r *nbd.Request, alone bool) {
		time.Sleep(time.Millisecond)
		d.asked <- r
		d.alone <- alone
	}}
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "db"))
	require.NoError(t, err)
	defer l.Close()
	d.client, err = net.Dial("unix", l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = d.client.Close() })
	server, err := l.Accept()
	require.NoError(t, err)
	go func() { _ = e.Serve(t.Context(), server) }()
	begin(t, d.client)
	return d
}

func (d *slowDisk) flush() {
	_, err := d.client.Write(request(3, 0, 0))
	require.NoError(d.t, err)
}

func (d *slowDisk) answer(r *nbd.Request) {
	r.Reply(nil)
	read(d.t, d.client, 16)
}

func TestOneAfterTheOtherComesAlone(t *testing.T) {
	d := newSlowDisk(t)
	d.flush()
	for range 5 {
		d.answer(<-d.asked)
		d.flush() // the reader is still away, but this one has waited for the answer
		require.True(t, <-d.alone)
	}
	<-d.asked
	require.True(t, <-d.alone)
}

// TestTwoAtATimeComeTogether: the reader never finds two such requests at once, and the disk would get them one by one.
func TestTwoAtATimeComeTogether(t *testing.T) {
	for name, answered := range map[string]bool{"the reader answers": true, "the answer comes later": false} {
		t.Run(name, func(t *testing.T) {
			d := newSlowDisk(t)
			d.flush()
			first := <-d.asked
			if d.flush(); answered {
				d.answer(first)
			}
			require.True(t, <-d.alone)
			<-d.asked
			require.False(t, <-d.alone)
		})
	}
}
