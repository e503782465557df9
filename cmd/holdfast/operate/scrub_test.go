package operate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/engine/mirror"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/sums"
	"holdfast/xen/testbed/daemontest"
)

// poolWithWeeklyScrub returns one in which only the command finds a bad block in time.
func poolWithWeeklyScrub(t *testing.T) *daemontest.Pool {
	p := daemontest.Start(t)
	p.A.Scrub, p.B.Scrub = mirror.Week, mirror.Week
	restart(p.A, p.B)
	return p
}

// guestToScrub is full of the letter B, with checksums.
func guestToScrub(t *testing.T, level string) *diskGuest {
	g := newDiskGuest(t, poolWithWeeklyScrub(t), level)
	g.writes(g.A, "B", diskBlocks)
	time.Sleep(10 * time.Second)
	return g
}

// clearIntent empties the write-intent logs, so that no resync repairs what the scrub is to find.
func (g *diskGuest) clearIntent() {
	succeeds(g.t, g.A, "stop", "db")
	succeeds(g.t, g.A, "start", "db", "--when-ready")
	time.Sleep(5 * time.Second) // until b has opened its copy, a change there counts as one from dom0
	g.awaitNoIntent(g.A)
	g.awaitNoIntent(g.B)
}

func scrubReport(t *testing.T, at *daemontest.Member, wantCode int) *v1.DoResponse {
	out, errs, code := holdfast(t, at.Socket, "scrub", "db", "--json")
	require.Equal(t, wantCode, code, errs)
	answer := &v1.DoResponse{}
	require.NoError(t, protojson.Unmarshal([]byte(out), answer))
	return answer
}

func TestScrubRepairs(t *testing.T) {
	for _, level := range []string{"restart", "ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := guestToScrub(t, level)
			spoil(t, g.copyOn(g.A), 1)
			spoil(t, g.copyOn(g.A), 2)
			spoil(t, g.copyOn(g.B), diskBlocks-1)
			require.Contains(t, succeeds(t, g.W, "scrub", "db", "--dry-run"), "Would scrub db on a and b.")
			time.Sleep(10 * time.Second)
			require.Equal(t, 2, g.holds(g.copyOn(g.A))["?"])

			began := time.Now()
			require.Contains(t, succeeds(t, g.W, "scrub", "db"), "Repaired: sectors 8 to 23 of xvda on a; sectors 4088 to 4095 of xvda on b.")
			require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(g.A)))
			require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(g.B)))

			report := scrubReport(t, g.W, 0).Scrub
			require.Equal(t, []string{"a", "b"}, report.Hosts)
			require.True(t, report.Compared)
			require.Empty(t, report.Findings)
			for _, c := range find(g.W.Status(), "db").Copies {
				require.False(t, c.Verified.AsTime().Before(began), c.Host)
			}
		})
	}
}

func TestScrubRepairsAVMThatIsOff(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := smallPool(t, "ext4")
		p.A.Scrub, p.B.Scrub = mirror.Week, mirror.Week
		restart(p.A, p.B)
		require.NoError(t, fillGuest(p.A, "db", "B"))
		succeeds(t, p.A, "stop", "db")
		require.Contains(t, succeeds(t, p.W, "scrub", "db"), "Nothing is corrupt, and the copies in sync are equal.")
		rotMedium(t, p.A, ".imported/db-*/xvda.raw")
		require.Contains(t, succeeds(t, p.W, "scrub", "db"), "Repaired: sectors 4224 to 4231 of xvda on a.")
		p.B.PowerOff()
		succeeds(t, p.A, "start", "db", "--when-ready")
		requireGuestHas(t, p.A, "db", "B", smallDiskMiB<<20)
	})
}

func TestScrubNamesWhatIsLost(t *testing.T) {
	for _, level := range []string{"none", "ha"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := guestToScrub(t, level)
			spoil(t, g.copyOn(g.A), 100)
			if level == "ha" {
				spoil(t, g.copyOn(g.B), 100)
			}
			answer := scrubReport(t, g.W, exitRefused)
			require.Equal(t, "CORRUPT", answer.Code)
			require.Contains(t, answer.Text, "Lost: sectors 800 to 807 of xvda on a")
			require.Empty(t, answer.Warning)
			require.Len(t, answer.Scrub.Findings, 1)
			require.Equal(t, v1.ScrubFinding_LOST, answer.Scrub.Findings[0].Outcome)
			require.Contains(t, awaitOperation(t, g.A, "scrub", v1.Operation_FAILED).Text, "Lost: sectors 800 to 807")

			g.writes(g.A, "C", diskBlocks)
			time.Sleep(time.Second)
			require.Empty(t, scrubReport(t, g.W, 0).Scrub.Findings)
		})
	}
}

// A block on b has other data and the checksum for that, as after a lost write. Only the comparison can find it.
func TestScrubComparesTheCopies(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const block = 101
		g := guestToScrub(t, "ha")
		g.clearIntent()
		g.B.Stop()
		spoil(t, g.copyOn(g.B), block)
		sum := sums.Of([]byte("?" + strings.Repeat("B", blockBytes-1)))
		table, err := os.OpenFile(filepath.Join(g.B.Copies("db"), "sums"), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = table.WriteAt(binary.LittleEndian.AppendUint32(nil, uint32(sum)), 4*block)
		require.NoError(t, errors.Join(err, table.Close()))
		g.B.Start()
		time.Sleep(10 * time.Second)

		succeeds(t, g.A, "stop", "db")
		require.Contains(t, scrubReport(t, g.W, exitRefused).Text, "no checksum shows an error: sectors 808 to 815 of xvda on a and b.")
		succeeds(t, g.A, "start", "db", "--when-ready")
		require.Contains(t, succeeds(t, g.W, "scrub", "db", "--when-ready"), "Repaired: sectors 808 to 815 of xvda on b.")
		g.serves(g.A, blocks{"B": diskBlocks})
	})
}

func TestScrubBesideAGuestThatKeepsWriting(t *testing.T) {
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := guestToScrub(t, level)
			g.DelayLinks(5 * time.Millisecond)
			disk, done := g.dial(g.A), make(chan struct{})
			defer disk.Close()
			var writer sync.WaitGroup
			defer writer.Wait()
			defer close(done)
			writer.Go(func() {
				for i := 0; ; i++ {
					select {
					case <-done:
						return
					case <-time.After(7 * time.Millisecond):
					}
					if err := disk.Write(int64(i%3)<<19, bytes.Repeat([]byte{byte(i), byte(i >> 8)}, blockBytes)); err != nil {
						t.Error(err)
					}
				}
			})
			for range 5 {
				require.Contains(t, succeeds(t, g.A, "scrub", "db"), "Nothing is corrupt, and the copies in sync are equal.")
			}
		})
	}
}

func TestScrubOfARecoveryCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := twoSitesOf(t, poolWithWeeklyScrub(t))
		s.C.Scrub = mirror.Week
		restart(s.C)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		awaitRecovery(s.C, v1.Recovery_ON_TARGET)
		time.Sleep(10 * time.Second)
		spoil(t, s.copyOn(s.C), 3)
		out := succeeds(t, s.A, "scrub", "db")
		require.Contains(t, out, "Read all of db on a, b and c. Repaired: sectors 24 to 31 of xvda on c.")
		require.Equal(t, blocks{"A": diskBlocks}, s.holds(s.copyOn(s.C)))

		succeeds(t, s.A, "stop", "db")
		require.Contains(t, succeeds(t, s.A, "scrub", "db"), "Read all of db on a, b and c. Nothing is corrupt")
	})
}

func TestScrubLeavesOutAHostThatIsDown(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := guestToScrub(t, "ha")
		g.A.Protect("diskless", "none")
		g.B.PowerOff()
		awaitDB(g.W, v1.VM_ONE_COPY)
		const leftOut = "The copy on b is left out: its host does not respond."
		require.Contains(t, succeeds(t, g.W, "scrub", "db", "--dry-run"), leftOut)
		answer := scrubReport(t, g.W, 0)
		require.Contains(t, answer.Text, leftOut)
		require.False(t, answer.Scrub.Compared)

		spoil(t, g.image, 1)
		require.Contains(t, scrubReport(t, g.W, exitRefused).Text, "Corrupt, and not repaired yet: sectors 8 to 15 of xvda on a.")

		require.Contains(t, isRefused(t, g.W, "scrub", "diskless"), "has no disk to scrub")
		require.Contains(t, isRefused(t, g.W, "scrub", "bd"), "The pool has no VM bd")
	})
}

func TestScrubWaitsForAResync(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := slowlyResyncing(t)
		require.Contains(t, isRefused(t, g.W, "scrub", "db"), "The copy of db on b is being resynced")
		require.Contains(t, succeeds(t, g.W, "scrub", "db", "--when-ready"), "the copies in sync are equal")
	})
}

// slowScrub begins a scrub on the witness that takes some seconds, with a bad block at the end of b's copy. It returns the operation.
func slowScrub(t *testing.T) (*diskGuest, *v1.Operation) {
	const size = 16 << 20
	g := &diskGuest{Pool: poolWithWeeklyScrub(t), t: t}
	g.A.ProtectDisk("db", "ha", size)
	g.image = g.A.Image("db")
	awaitDB(g.W, v1.VM_REDUNDANT)
	disk := g.dial(g.A)
	defer disk.Close()
	for at := int64(0); at < size; at += 1 << 20 {
		require.NoError(t, disk.Write(at, bytes.Repeat([]byte("B"), 1<<20)))
	}
	require.NoError(t, disk.Flush())
	g.clearIntent()
	spoil(t, g.copyOn(g.B), size/blockBytes-1)
	g.DelayLinks(100 * time.Millisecond)
	restart(g.W)
	succeeds(t, g.W, "scrub", "db", "--no-wait", "--when-ready")
	return g, awaitOperation(t, g.W, "scrub", v1.Operation_RUNNING)
}

func TestScrubIsInterrupted(t *testing.T) {
	const repaired = "Read all of db on a and b. Repaired: sectors 32760 to 32767 of "
	daemontest.RunVirtual(t, "by the restart of a host's daemon", func(t *testing.T) {
		g, _ := slowScrub(t)
		restart(g.B)
		require.Contains(t, awaitOperation(t, g.W, "scrub", v1.Operation_SUCCEEDED).Text, repaired)
	})
	daemontest.RunVirtual(t, "by a stop", func(t *testing.T) {
		g, _ := slowScrub(t)
		succeeds(t, g.A, "stop", "db")
		require.Contains(t, awaitOperation(t, g.W, "scrub", v1.Operation_SUCCEEDED).Text, repaired)
	})
	daemontest.RunVirtual(t, "by a failover", func(t *testing.T) {
		g, _ := slowScrub(t)
		g.A.PowerOff()
		time.Sleep(time.Minute)
		text := awaitOperation(t, g.W, "scrub", v1.Operation_FAILED).Text
		require.Contains(t, text, "Read all of db on b. The copy on a was not read to its end")
		require.Contains(t, text, "Corrupt, and not repaired yet: sectors 32760 to 32767")
	})
	daemontest.RunVirtual(t, "by the restart of its own daemon", func(t *testing.T) {
		g, _ := slowScrub(t)
		awaitOperation(t, g.A, "scrub", v1.Operation_RUNNING)
		restart(g.W)
		awaitOperation(t, g.A, "scrub", v1.Operation_NOT_KNOWN)
		_, progress, code := holdfast(t, g.W.Socket, "scrub", "db")
		require.Zero(t, code)
		require.Contains(t, progress, "% done")
	})
	daemontest.RunVirtual(t, "by cancel", func(t *testing.T) {
		g, op := slowScrub(t)
		require.Contains(t, isRefused(t, g.W, "scrub", "db"), "is being scrubbed already")
		succeeds(t, g.W, "cancel", op.Id)
		awaitOperation(t, g.W, "scrub", v1.Operation_CANCELLED)
		time.Sleep(20 * time.Second)
		require.Equal(t, 1, g.holds(g.copyOn(g.B))["?"], "it has gone on reading")
	})
}
