package transparent

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux/linuxtest"
)

func TestVerifierRetriesEverMoreRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errBoots, verified := errors.New("it is still booting"), &kernel{}
		var began []time.Time
		v := &verifier{prepare: func() func() (*kernel, error) {
			began = append(began, time.Now())
			if len(began) < 13 {
				return func() (*kernel, error) { return nil, errBoots }
			}
			return func() (*kernel, error) { return verified, nil }
		}}
		for range 3 * 3600 {
			k, err := v.current()
			require.NotEqual(t, k == nil, err == nil)
			time.Sleep(time.Second)
		}
		var seconds []int
		for i := range began[1:] {
			seconds = append(seconds, int(began[i+1].Sub(began[i]).Seconds()))
		}
		require.Equal(t, []int{2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600, 600}, seconds, "and none after the success")
		k, _ := v.current()
		require.Same(t, verified, k)
	})
}

func TestSourceDoesNotWaitForItsVerifier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, attempts, errSlow := newDomain(7, nil, options{}), 0, errors.New("it has taken a minute")
		s, err := newSource(x, x.store, x.id, x, func() func() (*kernel, error) {
			attempts++
			return func() (*kernel, error) { time.Sleep(time.Minute); return nil, errSlow }
		})
		require.NoError(t, err)
		require.False(t, s.Verifying())
		for range 6 {
			require.ErrorIs(t, s.Ready(), errUnverified)
			require.True(t, s.Verifying())
			time.Sleep(11 * time.Second)
		}
		require.Equal(t, 1, attempts)

		for range 2 {
			require.ErrorIs(t, s.Ready(), errSlow)
			require.False(t, s.Verifying(), "only the first attempt is worth waiting for")
			time.Sleep(10 * time.Second)
		}
		require.Equal(t, 2, attempts)
		began := time.Now()
		require.NoError(t, s.Close())
		require.Equal(t, 40*time.Second, time.Since(began), "Close leaves nothing running")
	})
}

func TestChangedKernelIsVerifiedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := protect(t, boot(options{}))
		require.NoError(t, p.snapshot())
		p.registers.LSTAR += 16
		require.ErrorIs(t, p.snapshot(), errKernelChanged)
		p.registers.LSTAR -= 16 // the model has only this one kernel to boot
		require.ErrorIs(t, p.snapshot(), errKernelChanged)
		time.Sleep(firstRetry)
		require.ErrorIs(t, p.source.Ready(), errKernelChanged)
		synctest.Wait()
		p.failover(t)
	})
}

// The page tables of a process may be freed, and filled by a user of the guest, while the kernel's tables are read.
func TestRootsAreCopiedInOnePause(t *testing.T) {
	g := boot(options{Options: linuxtest.Options{Isolation: true}})
	require.NoError(t, g.xen.Unpause(g.xen.id))
	registers, tables, err := readRoots(g.xen, g.xen.id, g.xen)
	require.NoError(t, err)
	require.Zero(t, g.xen.pauses)
	require.Equal(t, g.registers, registers)
	require.Len(t, tables, 2)
	for f, page := range tables {
		require.Equal(t, g.xen.page(f), page)
		clear(g.xen.page(f))
		require.NotEqual(t, g.xen.page(f), page)
	}

	g.xen.context = nil
	_, _, err = readRoots(g.xen, g.xen.id, g.xen)
	require.Error(t, err)
	require.Zero(t, g.xen.pauses)
}
