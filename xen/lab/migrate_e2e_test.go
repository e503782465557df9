package lab_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
	"holdfast/xen/qualify/probe"
)

// TestLiveMigration moves a guest at level ha between the hosts, and logs its pauses beside those of an equal guest under xl migrate.
// The guest must keep its boot ID, its connection and its level. HOLDFAST_ROUNDS is the number of moves of each kind.
func TestLiveMigration(t *testing.T) {
	needLab(t)
	moves := envInt(t, "HOLDFAST_ROUNDS", 3)
	p := newProbePool(t, envInt(t, "HOLDFAST_LAB_DEBIAN", 12))
	p.level = "ha"
	l := p.connect()
	withXL := migrateWithXL(p, moves)

	host := p.protect()
	var withHoldfast []time.Duration
	for range moves {
		require.Contains(t, p.must(host, "holdfast migrate db --dry-run"), "migrates live")
		began := time.Now()
		withHoldfast = append(withHoldfast, p.pauseDuring(func() { p.must(host, "holdfast migrate db") }))
		t.Logf("holdfast migrate: a pause of %v, done after %v", withHoldfast[len(withHoldfast)-1], since(began))
		r := l.ask("report")
		require.Equal(t, l.last.Boot, r.Boot)
		require.Empty(t, r.Failures)
		host = otherHost(host)
		p.awaitRedundant(host)
	}
	t.Logf("the median pause is %v with holdfast migrate, and %v with xl migrate", median(withHoldfast), median(withXL))
	l.start(1)
	l.awaitProgress()
	l.finish()
	p.stopAndCheckDisk(host)
}

func otherHost(host string) string { return map[string]string{"a": "b", "b": "a"}[host] }

func median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

// migrateWithXL boots a guest like the pool's, moves it to and fro, and returns its pauses. The hosts share no storage, so it finds
// another disk after each move. It uses none after its boot.
func migrateWithXL(pool *probePool, moves int) (pauses []time.Duration) {
	const port, sectors = 8002, 16 << 20 / 512
	p := *pool
	p.guest.Name, p.guest.Number, p.guest.Disk = "plain", 1, "/dev/mapper/plain"
	for _, host := range []string{"a", "b"} {
		p.must(host, fmt.Sprintf(`[ ! -e %[1]s ] || exit 0
modprobe dm-mod; dmsetup create plain --table '0 %[2]d linear /dev/lab/data %[2]d'; dmsetup mknodes
setsid /init stream serve %[3]d 60 xl migrate-receive </dev/null >/var/log/migrate-receive.log 2>&1 &`, p.guest.Disk, sectors, port))
	}
	p.put("a", p.guest.ConfigFile(), p.guestConfig())
	p.must("a", "mke2fs -F -q -t ext4 -b 4096 -E lazy_itable_init=0,lazy_journal_init=0,nodiscard "+p.guest.Disk+"; xl create "+p.guest.ConfigFile())
	p.dial(probe.Port)
	host := "a"
	for range moves {
		began, to := time.Now(), otherHost(host)
		transport := fmt.Sprintf("/init stream connect %s:%d 60", lab.Address("alink0", lab.Number(to)), port)
		pauses = append(pauses, p.pauseDuring(func() { p.must(host, fmt.Sprintf("xl migrate -s '' %s '%s'", p.guest.Name, transport)) }))
		p.Logf("xl migrate: a pause of %v, done after %v", pauses[len(pauses)-1], since(began))
		host = to
	}
	p.must(host, "xl destroy "+p.guest.Name)
	return pauses
}

// pauseDuring returns the longest time for which the guest answers no ARP request, from before a move until it answers after it.
// Over TCP, the backoff of retransmissions would up to double that.
func (p *probePool) pauseDuring(move func()) time.Duration {
	ctx, cancel := context.WithTimeout(p.Context(), 2*p.limit)
	defer cancel()
	var longest time.Duration
	moved, watched := make(chan struct{}), make(chan error, 1)
	go func() {
		var frames uint64
		for last, over := time.Now(), false; ; time.Sleep(20 * time.Millisecond) {
			now, err := p.askGuest(ctx)
			answered := now > frames
			if answered {
				longest, last, frames = max(longest, time.Since(last)), time.Now(), now
			}
			if err != nil || over && answered {
				watched <- err
				return
			}
			select {
			case <-moved:
				over = true
			default:
			}
		}
	}()
	move()
	close(moved)
	require.NoError(p, <-watched, "the guest does not answer after its move")
	return longest.Round(10 * time.Millisecond)
}

// askGuest sends the guest an ARP request, and returns how many frames it has sent so far, from any host.
func (p *probePool) askGuest(ctx context.Context) (frames uint64, err error) {
	if err := p.lab.Ask(ctx, lab.GuestAddress(p.guest.Number)); err != nil {
		return 0, err
	}
	sightings, err := p.lab.Sightings(ctx)
	for _, s := range sightings {
		if strings.EqualFold(s.Address, p.guest.MAC()) {
			frames += s.Frames - s.Announcements
		}
	}
	return frames, err
}
