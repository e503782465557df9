package qualify

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/xen/testbed/daemontest"
)

func newWorldWithResets(t *testing.T) *world {
	w := newWorld(t)
	w.B.Stop()
	w.B.Reset = func() error { return nil }
	w.B.Start()
	w.awaitRedundancy()
	return w
}

// powerCycle takes b's power for a while. during is called while it is off.
func (w *world) powerCycle(during func()) func(context.Context) error {
	return func(context.Context) error {
		w.B.Host.PowerOff()
		w.B.Stop()
		during()
		time.Sleep(30 * time.Second)
		w.B.Host.PowerOn()
		w.B.Boot += "+"
		w.B.Start()
		return nil
	}
}

func requireIgnoresFlushes(t *testing.T, result reports.Scenario) {
	t.Helper()
	require.Equal(t, reports.Safety, result.Outcome)
	require.Contains(t, result.Failures[0].Text, "the disk that holds disks.folder on b ignores flushes")
}

func TestPowerCuts(t *testing.T) {
	if testing.Short() {
		t.Skip("it flushes thousands of blocks")
	}
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorldWithResets(t)
		w.config.PowerCycle = w.powerCycle(func() {})
		requirePassed(t, w.run(named("pvh-ha-move", "pvh-ft-host-loss-transparent", "pvh-ha-host-loss")), 3)
		require.Equal(t, "PASSED All hosts are qualified. That did not include resets of a.\n", w.doctor())

		var durable []byte // the disk keeps nothing that is written after the first cut
		w.config.PowerCycle = w.powerCycle(func() {
			blocks, err := filepath.Join(filepath.Dir(w.A.Socket), "b/disks/.qualify-blocks"), error(nil)
			if durable == nil {
				durable, err = os.ReadFile(blocks)
			} else {
				err = os.WriteFile(blocks, durable, 0o600)
			}
			require.NoError(t, err)
		})
		report := w.run(named("pvh-ha-host-loss", "pvh-ft-host-loss-transparent"))
		require.Equal(t, reports.PowerCut, report.Qualification.Resets)
		requireIgnoresFlushes(t, report.Scenarios[1])
		requirePassed(t, w.run(named("pvh-ha-move")), 1)
		require.Contains(t, w.doctor(), "WARNING b failed its qualification with resets", "a run without resets does not clear that")

		w.config.PowerCycle = func(context.Context) error { return nil }
		result := w.run(named("pvh-ha-host-loss")).Scenarios[0]
		require.Equal(t, reports.Crash, result.Outcome)
		require.Contains(t, result.Failures[0].Text, "b still runs")
	})
}

// The host is silent for a while before a slow power command takes effect. Its disk loses only what it got in the last second.
func TestFlushesAreTestedUntilThePowerIsCut(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorldWithResets(t)
		w.config.PowerCycle = func(ctx context.Context) error {
			w.B.Stop()
			time.Sleep(10 * time.Second)
			w.B.Start()
			time.Sleep(5 * time.Second)
			blocks := w.B.Copies(".qualify-blocks")
			durable, err := os.ReadFile(blocks)
			require.NoError(t, err)
			time.Sleep(time.Second)
			return w.powerCycle(func() { require.NoError(t, os.WriteFile(blocks, durable, 0o600)) })(ctx)
		}
		requireIgnoresFlushes(t, w.run(named("pvh-ha-host-loss")).Scenarios[0])
	})
}

// After the cut, b has lost its blocks and cannot write new ones.
func TestLostFlushesAreFoundOnADiskThatTakesNoWrites(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorldWithResets(t)
		w.config.PowerCycle = w.powerCycle(func() {
			blocks := w.B.Copies(".qualify-blocks")
			require.NoError(t, os.Remove(blocks))
			require.NoError(t, os.Symlink(w.B.Copies("lost/blocks"), blocks))
		})
		requireIgnoresFlushes(t, w.run(named("pvh-ha-host-loss")).Scenarios[0])
	})
}

// Even a disk that ignores flushes has stored the earlier blocks by the time of the cut.
func TestWritesThatFailBeforeTheCutProveNothing(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorldWithResets(t)
		w.config.PowerCycle = func(ctx context.Context) error {
			blocks, aside := w.B.Copies(".qualify-blocks"), w.B.Copies("aside")
			synctest.Wait() // no write is in progress
			require.NoError(t, errors.Join(os.Rename(blocks, aside), os.Mkdir(blocks, 0o700)))
			time.Sleep(10 * time.Second)
			return w.powerCycle(func() { require.NoError(t, errors.Join(os.Remove(blocks), os.Rename(aside, blocks))) })(ctx)
		}
		result := w.run(named("pvh-ha-host-loss")).Scenarios[0]
		require.Equal(t, reports.Crash, result.Outcome)
		require.Contains(t, result.Failures[0].Text, "b could not write until its reset")
	})
}

func TestHostThatHasFailedByItselfIsNotReset(t *testing.T) {
	for cause, fail := range map[string]func(*world){
		"the pool has refused to reset b": func(w *world) {
			w.B.Stop()
			time.Sleep(refusalLimit + 20*time.Second)
			w.B.Start()
		},
		"has rebooted by itself": func(w *world) { _ = w.powerCycle(func() {})(w.t.Context()) },
	} {
		daemontest.RunVirtual(t, cause, func(t *testing.T) {
			w := newWorldWithResets(t)
			w.config.PowerCycle = func(context.Context) error { return errors.New("its power was cut") }
			var failing sync.WaitGroup
			failing.Go(func() {
				err := retry(t.Context(), readyLimit, func(context.Context) error { // the script begins 5 s before its reset
					_, err := os.Stat(w.B.Copies(".qualify-blocks"))
					return err
				})
				if err == nil {
					fail(w)
				}
			})
			report := w.run(named("pvh-ha-host-loss"))
			failing.Wait()
			require.Contains(t, report.Scenarios[0].Failures[0].Text, cause)
			require.Zero(t, report.Qualification.Resets)
		})
	}
}
