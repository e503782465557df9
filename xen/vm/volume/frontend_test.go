package volume

import (
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/disk"
	"holdfast/xen/disk/nbd"
)

// A guest that boots in place of its standby is offered its disk a moment after that was withdrawn.
func TestNextFrontendKeepsItsSocket(t *testing.T) {
	v := newHost(t, func(c *Config) { c.Listen = nil }).newVolume(1, "")
	for range 100 {
		v.do(func() { v.Offer(false) })
		devices, err := v.Devices()
		require.NoError(t, err)
		require.Nil(t, devices)
		conn, err := net.Dial("unix", v.disks[0].Socket)
		require.NoError(t, err)
		defer conn.Close()
	}
	v.do(v.Withdraw)
	v.Wait()
	require.NoFileExists(t, v.disks[0].Socket)
}

// exhaustedListener fails its first calls of Accept, like a process without free descriptors.
type exhaustedListener struct {
	net.Listener
	failures int
}

func (l *exhaustedListener) Accept() (net.Conn, error) {
	if l.failures > 0 {
		l.failures--
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

func TestAcceptLoopSurvivesErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := openVolume(t, func(c *Config) {
			listen := c.Listen
			c.Listen = func(socket string) (net.Listener, error) {
				l, err := listen(socket)
				return &exhaustedListener{l, 2}, err
			}
		})
		require.NoError(t, v.connect(Domains{}).Read(0, block(0)))
	})
}

// A block that cannot be read is an error to a boot loader, and never zeros.
func TestBootLoaderSeesReadErrors(t *testing.T) {
	v := openVolume(t)
	client := v.connect(Domains{Running: true, Creating: true})
	require.NoError(t, client.Read(0, block(0)))

	<-addJob(v.opener.queue, func() { v.opener.close((*disk.Copy).Abandon) }) // every read of the device fails from now on
	require.ErrorIs(t, client.Read(0, block(0)), syscall.EIO)
	v.do(func() { v.copy.open = nil })
	require.ErrorIs(t, client.Read(0, block(0)), syscall.EIO, "the copy is not open")

	v.do(func() { v.state.domains = Domains{Paused: true} })
	require.NoError(t, client.Read(0, block(0)), "a standby domain may be created before its host has a copy")
}

// The guest's own reads may be among those of a twin that resumes, so one that fails waits for the engine.
func TestFailedReadOfResumingTwinGoesToTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := openVolume(t)
		client := v.connect(Domains{Running: true, Resuming: true})
		require.NoError(t, client.Read(0, block(0)))

		<-addJob(v.opener.queue, func() { v.opener.close((*disk.Copy).Abandon) })
		read := async(func() error { return client.Read(0, block(0)) })
		synctest.Wait()
		require.Empty(t, read)
		v.perform(model.Effect{Kind: model.EffectComplete, IO: model.IO{ID: 1, Op: model.OpRead}, Flags: model.FlagError})
		require.ErrorIs(t, <-read, syscall.EIO)
	})
}

// Linux takes a failed flush for done. So the guest gets no reply at all, and is destroyed.
func TestFailedFlushKillsTheGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := openVolume(t)
		flushed := async(v.connect(Domains{Running: true}).Flush)
		synctest.Wait()
		v.perform(model.Effect{Kind: model.EffectComplete, IO: model.IO{ID: 1, Op: model.OpFlush}, Flags: model.FlagError})
		err := <-flushed
		require.Error(t, err)
		require.NotErrorIs(t, err, syscall.EIO)
		require.Equal(t, 1, v.state.kills)
		require.Nil(t, v.front)
	})
}

func TestRequestStallsTheGuestUnlessTheLocalDiskWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := openVolume(t)
		client := v.connect(Domains{Running: true})
		for i, request := range []func() error{client.Flush, func() error { return client.Write(0, block(1)) }} {
			answered := async(request)
			time.Sleep(time.Second)
			v.do(func() {
				v.start(operation{do: func(*disk.Copy) error { time.Sleep(5 * time.Second); return nil }, done: func(error) {}})
			})
			time.Sleep(7 * time.Second)
			v.perform(model.Effect{Kind: model.EffectComplete, IO: model.IO{ID: uint64(i + 1)}})
			v.do(v.store.Confirm)
			require.NoError(t, <-answered)
			time.Sleep(time.Second)
			require.Equal(t, time.Duration(i+1)*3*time.Second, v.env.Stall.Total())
		}

		answered := async(client.Flush)
		synctest.Wait()
		v.do(v.Withdraw)
		require.Error(t, <-answered)
		time.Sleep(time.Second)
		require.Equal(t, 6*time.Second, v.env.Stall.Total(), "the guest is gone")
	})
}

// The writes that the peer still lacks are kept in pieces of which all fit into the cache.
func TestGuestThatIsAheadGetsSmallPieces(t *testing.T) {
	both, one := model.Nodes(1, 2), model.Nodes(1)
	for _, c := range []struct {
		level  model.Level
		inSync model.NodeSet
		want   uint32
	}{
		{model.LevelFT, both, smallPiece}, {model.LevelFT, one, smallPiece}, {model.LevelHA, one, smallPiece}, {model.LevelRestart, one, smallPiece},
		{model.LevelHA, both, largePiece}, {model.LevelRestart, both, largePiece}, {model.LevelNone, one, largePiece},
	} {
		require.Equal(t, c.want, maxPiece(&pool.Config{Level: c.level, Homes: both, InSync: c.inSync}), "%+v", c)
	}
}

// This is for a guest of an earlier release on a host that does not have its devices.
func TestUnknownCacheModeIsWriteThroughUntilFlush(t *testing.T) {
	f := &frontend{v: &Volume{geometry: geometry{disks: make([]guestDisk, 2)}}, flushed: make([]bool, 2)}
	require.True(t, f.writeThrough(0, nbd.Write))
	f.writeThrough(0, nbd.Flush)
	require.False(t, f.writeThrough(0, nbd.Write))
	require.True(t, f.writeThrough(1, nbd.Write), "each disk has its own mode")
}

func TestFlushPredictor(t *testing.T) {
	requests := map[rune]nbd.Request{
		'w': {Op: nbd.Write}, 'W': {Op: nbd.Write}, 'U': {Op: nbd.Write, FUA: true}, 'l': {Op: nbd.Write, Length: 2 * smallPiece},
		'f': {Op: nbd.Flush}, 'r': {Op: nbd.Read, FUA: true},
	}
	for name, guest := range map[string]string{ // capitals are durable at once
		"a log":                      "wfwfwfwfWfWf",
		"reads and idle flushes":     "wfrwffwrfwfWrffW",
		"a second write ends it":     "wfwfwfwfWwwfwfwfwfwfW",
		"several writes each time":   "wwfwwfwwfwwfwwfw",
		"a journal's commit records": "wwfwfwwfwfwwfwfwwfwfwwfWfwwwfWf",
		"a log outlasts one miss":    "wfwfwfwfWfWfWfWfWwfwfWf",
		"large writes":               "lflflflflflf",
		"what the guest asks counts": "UwwUf",
	} {
		var p flushPredictor
		for i, letter := range guest {
			r := requests[letter]
			require.Equal(t, letter == 'W' || letter == 'U', p.durable(&r), "%s: request %d", name, i)
		}
	}
}
