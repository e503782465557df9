package mirror

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestTimeoutCountsFromTheDisksProgress(t *testing.T) {
	const timeout = 10 * time.Second
	for name, c := range map[string]struct {
		stuck, works side
		worksFor     time.Duration
		failsAfter   time.Duration
	}{
		"the local disk hangs":           {local, remote, time.Hour, timeout},
		"the remote disk hangs":          {remote, local, time.Hour, timeout},
		"the local disk stops later":     {local, local, 25 * time.Second, 25*time.Second + timeout},
		"the remote disk stops later":    {remote, remote, 25 * time.Second, 25*time.Second + timeout},
		"a busy disk has lost a request": {local, local, time.Hour, busyPatience * timeout},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := Config{Extents: 8, ExtentSectors: 8, ActiveExtents: 8, CopyDepth: 1, IOTimeout: timeout, Resend: time.Second}
			p, r := NewPrimary(1, cfg, 1, 2, 1, model.Nodes(1, 2), nil, 1<<40), NewReplica(1, cfg, model.NewBitmap(8), 2<<40)
			var out model.Effects
			sent := func() *model.Message { return new(out.List[len(out.List)-1].Message) }
			began := model.Time(time.Hour)
			p.Open(began, 1, 1, &out)
			r.Open(1, 1, &out)
			p.Intent(began, sent(), &out)
			p.Request(began, &model.IO{ID: 1, Op: model.OpFlush}, &out)
			if id := sent().ID; c.stuck == local {
				p.MirrorAck(began, &model.Message{Session: 1, ID: id}, &out)
			} else {
				p.DiskDone(began, id, false, &out)
			}

			now := began
			for !p.LocalFailed() && !p.RemoteFailed() && now < began.Add(time.Hour) {
				now = now.Add(time.Second)
				workedAt := min(now, began.Add(c.worksFor))
				if c.works == local {
					p.DiskProgress(workedAt)
				} else {
					r.DiskProgress(&model.Event{Duration: now.Sub(workedAt)}, &out)
					p.MirrorAck(now, sent(), &out)
				}
				p.Wake(now, &out)
			}
			require.Equal(t, c.failsAfter, now.Sub(began))
			require.Equal(t, c.stuck == local, p.LocalFailed())
			require.Equal(t, c.stuck == remote, p.RemoteFailed())
		})
	}
}

func TestHoldWindow(t *testing.T) {
	const first = 256
	cfg := Config{Extents: 1, ExtentSectors: 1 << 30, ActiveExtents: 8, CopyDepth: 1, IOTimeout: time.Minute, Resend: time.Second, HoldWindow: first}
	marked := model.NewBitmap(1)
	marked.Set(0)
	p, now := NewPrimary(1, cfg, 1, 2, 1, model.Nodes(1, 2), marked, 1<<40), model.Time(time.Hour)
	var out model.Effects
	p.Open(now, 1, 1, &out)
	p.Intent(now, &model.Message{Session: 1, Data: marked.Bytes()}, &out)
	p.HoldBack(1)
	var id uint64
	finish := func() {
		for _, e := range slices.Clone(out.List) {
			if e.Kind == model.EffectDisk {
				p.DiskDone(now, e.ID, false, &out)
			}
		}
		p.MirrorAck(now, &model.Message{Session: 1, Seq: p.LastSeq()}, &out)
		out.Reset()
	}
	epoch := model.Epoch(0)
	checkpoint := func() {
		p.Capturing(now, &out)
		finish()
		require.False(t, p.Pending(id), "a write keeps the guest from stopping")
		epoch++
		p.Shipped(epoch)
	}
	fill := func() (writes int) {
		for ; ; writes++ {
			id++
			p.Request(now, &model.IO{ID: id, Op: model.OpWrite, Sector: 2 * id, Count: 1}, &out)
			if finish(); p.Pending(id) {
				require.True(t, p.WantsCheckpoint())
				return writes
			}
			require.Less(t, writes, 8*first)
		}
	}
	checkpoint()
	p.Acknowledged(now, epoch, &out)
	require.Equal(t, first, fill())

	checkpoint()
	p.Acknowledged(now, epoch, &out)
	require.Equal(t, 2*first, fill())

	checkpoint()
	p.MirrorAck(now, &model.Message{Session: 1, Flags: model.FlagOn}, &out)
	now = now.Add(3 * time.Second)
	p.Acknowledged(now, epoch, &out)
	require.Equal(t, first/2, fill())

	p.Reconfigure(now, 1, 2, model.Nodes(1), &out)
	finish()
	require.False(t, p.Pending(id), "a write waits for a replica that is gone")
}
