package daemon_test

import (
	"bytes"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

const (
	resyncExtent, resyncExtents = 256 << 10, 8
	resyncBlock                 = 4 << 10
)

// resyncedVM is a redundant VM on a whose guest has just written to its first four extents.
type resyncedVM struct {
	*testing.T
	p       *daemontest.Pool
	client  *nbdtest.Client
	written []byte

	extents, blocks atomic.Int64 // that resyncs have written since
}

func newResyncedVM(t *testing.T, level string) *resyncedVM {
	p := daemontest.Start(t)
	v := &resyncedVM{T: t, p: p, written: make([]byte, resyncExtents*resyncExtent)}
	for _, m := range []*daemontest.Member{p.A, p.B} {
		restartWith(m, func() { m.Hooks.ExtentBytes, m.Hooks.Effect, m.Scrub = resyncExtent, v.count, 24*time.Hour })
	}
	p.A.ProtectDisk("db", level, int64(len(v.written)))
	p.A.Await(oneRedundantVM)
	v.client = dialDisk(t, p.A)
	v.writeTo(0, 1, 2, 3)
	time.Sleep(3 * time.Second) // at level ft, a checkpoint brings those writes to b
	v.extents.Store(0)
	return v
}

func (v *resyncedVM) count(e *model.Effect) {
	switch parts := model.Parts(e.Data); {
	case e.Kind != model.EffectExtentWrite:
	case len(parts) == 0:
		v.extents.Add(1)
	default:
		v.blocks.Add(parts.Sectors() * 512 / resyncBlock)
	}
}

// writeTo changes two blocks in each of some extents, one of them only in part.
func (v *resyncedVM) writeTo(extents ...int) {
	for _, x := range extents {
		for at, size := range map[int]int{x * resyncExtent: resyncBlock, (x+1)*resyncExtent - 1024: 512} {
			data := bytes.Repeat([]byte{v.written[at] + 1}, size)
			copy(v.written[at:], data)
			require.NoError(v, v.client.Write(int64(at), data))
		}
	}
	require.NoError(v, v.client.Flush())
}

func (v *resyncedVM) awaitOneCopy() {
	v.p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
}

// requireResynced waits until the VM is redundant again.
func (v *resyncedVM) requireResynced(extents, blocks int64) {
	v.Helper()
	time.Sleep(5 * time.Second) // the status may not show the change yet
	v.p.A.Await(oneRedundantVM)
	require.Equal(v, []int64{extents, blocks}, []int64{v.extents.Load(), v.blocks.Load()}, "whole extents, and single blocks")
	require.True(v, equals(v.T, v.p.A.Image("db"), v.written))
	require.True(v, equals(v.T, filepath.Join(v.p.B.Copies("db"), "data"), v.written))
}

func TestResyncCopiesOnlyWhatDiffers(t *testing.T) {
	t.Parallel()
	db := &v1.AboutVM{Vm: "db"}
	for name, test := range map[string]func(v *resyncedVM, level string){
		"planned reboot of the secondary": func(v *resyncedVM, _ string) {
			b := &v1.AboutMember{Member: "b"}
			submit(v.T, v.p.B, &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: b}, UntilBoot: true})
			submit(v.T, v.p.B, &v1.DoRequest{Order: &v1.DoRequest_DropTwins{DropTwins: b}})
			v.p.B.PowerOff()
			v.writeTo(2, 3, 4)
			v.p.B.Boot = "second"
			v.p.B.PowerOn()
			v.requireResynced(0, 6)
		},
		"power cut of the secondary": func(v *resyncedVM, _ string) {
			v.p.B.PowerOff()
			v.writeTo(3, 4, 5) // at first the primary still sends them
			v.awaitOneCopy()
			v.p.B.PowerOn()
			v.requireResynced(4, 4)
		},
		"restart of the primary meanwhile": func(v *resyncedVM, _ string) {
			v.p.B.PowerOff()
			v.writeTo(4)
			v.awaitOneCopy()
			v.p.A.Stop()
			v.p.A.Start()
			v.client = dialDisk(v.T, v.p.A)
			v.writeTo(4, 5)
			v.p.B.PowerOn()
			v.requireResynced(5, 2)
		},
		"reboot of the guest": func(v *resyncedVM, _ string) {
			guest, err := v.p.A.Host.Find("db")
			require.NoError(v, err)
			guest.(*memory.Domain).Reboot()
			v.requireResynced(0, 0)
		},
		"reboot right after a write": func(v *resyncedVM, level string) {
			guest, err := v.p.A.Host.Find("db")
			require.NoError(v, err)
			v.writeTo(3)
			guest.(*memory.Domain).Reboot()
			v.requireResynced(map[string]int64{"ft": 1}[level], 0) // no checkpoint has taken it to b
		},
		"stop and start": func(v *resyncedVM, _ string) {
			stop(v.T, v.p.A, "db")
			submit(v.T, v.p.A, &v1.DoRequest{Order: &v1.DoRequest_Start{Start: db}})
			v.requireResynced(0, 0)
		},
		"migration": func(v *resyncedVM, _ string) {
			submit(v.T, v.p.A, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db", Method: v1.Migration_LIVE}}})
			v.requireResynced(0, 0)
		},
		"change of level": func(v *resyncedVM, level string) {
			for _, next := range []string{"none", "restart", "ft", "ha"} {
				submit(v.T, v.p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: next}}})
				time.Sleep(5 * time.Second)
			}
			v.requireResynced(0, 0)
		},
	} {
		for _, level := range []string{"ha", "ft"} {
			daemontest.RunVirtual(t, name+" at "+level, func(t *testing.T) { test(newResyncedVM(t, level), level) })
		}
	}
}

// TestResyncsTakeTurns: the start order decides, then the level. A short resync waits for none of them.
func TestResyncsTakeTurns(t *testing.T) { daemontest.Virtual(t, testResyncsTakeTurns) }

func testResyncsTakeTurns(t *testing.T) {
	const extent, window = 64 << 10, 128 << 10
	p := daemontest.Start(t)
	var mu sync.Mutex
	var completed []model.VMID
	restartWith(p.A, func() {
		p.A.ResyncWindow = window / 512
		p.A.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectNotify && e.Notice.Kind == model.NoticeCopied {
				mu.Lock()
				defer mu.Unlock()
				completed = append(completed, e.VM)
			}
		}
	})
	vms := []struct {
		name, level string
		missed      int
	}{{"last", "restart", 60 * extent}, {"third", "ha", 70 * extent}, {"second", "restart", 80 * extent}, {"first", "restart", 2 * extent}}
	for _, vm := range vms {
		p.A.ProtectDisk(vm.name, vm.level, int64(vm.missed))
	}
	submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: "second", Policy: map[string]string{"start-order": "1"}}}})
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == len(vms) })
	p.B.PowerOff()
	for _, vm := range vms {
		c, err := daemontest.DialDisk(p.A.Disk(vm.name))
		require.NoError(t, err)
		require.NoError(t, c.Write(0, bytes.Repeat([]byte{1}, vm.missed)))
	}
	p.DelayLinks(50 * time.Millisecond) // so each window takes a tenth of a second
	mu.Lock()
	completed = nil
	mu.Unlock()
	p.B.PowerOn()

	var promised time.Time
	p.A.Await(func(s *v1.StatusResponse) bool {
		if last := vmOf(s, "last"); last.ReadyInSeconds != nil && promised.IsZero() {
			promised = time.Now().Add(time.Duration(last.GetReadyInSeconds()) * time.Second)
			require.Greater(t, last.GetReadyInSeconds(), vmOf(s, "second").GetReadyInSeconds())
		}
		return !slices.ContainsFunc(s.Vms, func(vm *v1.VM) bool { return vm.State != v1.VM_REDUNDANT })
	})
	require.WithinDuration(t, promised, time.Now(), 3*time.Second)
	mu.Lock()
	defer mu.Unlock()
	require.Len(t, completed, len(vms))
	slices.Reverse(completed)
	require.True(t, slices.IsSorted(completed), "%v: the VMs are numbered in the order in which they were added", completed)
}

func TestMoveCopyAfter(t *testing.T) { daemontest.Virtual(t, testMoveCopyAfter) }

func testMoveCopyAfter(t *testing.T) {
	p := daemontest.Start(t)
	mirrored(t, p)
	p.Join("c")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Members) == 4 })
	set := func(wait string) {
		submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Settings{Settings: &v1.PoolSettings{Values: map[string]string{"move-copy-after": wait}}}})
	}
	set("1h")
	p.B.PowerOff()
	time.Sleep(6 * time.Minute)
	require.Equal(t, "b", p.A.Status().Vms[0].OtherCopy)
	set("default")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].OtherCopy == "c" })
}
