package daemon_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// failingFile fails the reads of the files with one name, or already their opening, whenever fails says so.
type failingFile struct {
	device.Opener
	name   string
	atOpen bool
	fails  func(at int64, bytes int) bool
}

// failUntilRepaired makes every access fail, until the returned function is called.
func (f *failingFile) failUntilRepaired() (repair func()) {
	var repaired atomic.Bool
	f.fails = func(int64, int) bool { return !repaired.Load() }
	return func() { repaired.Store(true) }
}

type failingReads struct {
	device.Device
	fails func(at int64, bytes int) bool
}

func (f *failingFile) Open(path string, size int64) (device.Device, error) {
	return f.open(f.Opener.Open, path, size)
}

func (f *failingFile) Create(path string, size int64) (device.Device, error) {
	return f.open(f.Opener.Create, path, size)
}

func (f *failingFile) OpenReadOnly(path string, size int64) (device.Device, error) {
	return f.open(device.ReadOnly.Open, path, size)
}

func (f *failingFile) open(open func(string, int64) (device.Device, error), path string, size int64) (device.Device, error) {
	if filepath.Base(path) != f.name {
		return open(path, size)
	}
	if f.atOpen && f.fails(0, 0) {
		return nil, syscall.EIO
	}
	d, err := open(path, size)
	if err != nil {
		return nil, err
	}
	return failingReads{d, f.fails}, nil
}

func (d failingReads) ReadAt(b []byte, at int64) (int, error) {
	if d.fails(at, len(b)) {
		return 0, syscall.EIO
	}
	return d.Device.ReadAt(b, at)
}

// newReplacedVM returns a VM whose host b has stayed off after a power cut for so long that d has taken its place. prepare runs while
// both of the VM's first hosts are off.
func newReplacedVM(t *testing.T, prepare func(*cutVM)) *cutVM {
	v := newCutVM(t, "ha")
	v.Join("d")
	v.write(v.A, "db", 0, blockBytes)
	require.NoError(t, dialDisk(t, v.A).Flush())
	v.cut(v.A, v.B)
	prepare(v)
	v.A.PowerOn()
	time.Sleep(6 * time.Minute)
	v.awaitRunning()
	return v
}

func (v *cutVM) stopAndClose() {
	submit(v.t, v.A, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}})
	time.Sleep(time.Minute) // the homes close their copies
}

func (v *cutVM) start() {
	submit(v.t, v.A, &v1.DoRequest{Order: &v1.DoRequest_Start{Start: &v1.AboutVM{Vm: "db"}}})
}

func (v *cutVM) awaitOldCopyDeleted() {
	v.eventually("the old copy is deleted", func() bool {
		_, err := os.Stat(v.b)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// requireOldCopyKept demands that the old copy stays, and that the status says why.
func (v *cutVM) requireOldCopyKept() {
	time.Sleep(2 * time.Minute)
	require.FileExists(v.t, v.b)
	require.Contains(v.t, v.W.AwaitToDo("OLD_COPY_UNCOMPARED", "db", "b").Text, syscall.EIO.Error())
}

func TestOldCopyOffersItsVersionsOfDoubtfulBlocks(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "while the guest runs", func(t *testing.T) {
		v := newReplacedVM(t, (*cutVM).rot)
		v.B.PowerOn()
		v.awaitOldCopyDeleted()
		v.requireToDo()
	})
	daemontest.RunVirtual(t, "while the VM is off", func(t *testing.T) {
		v := newReplacedVM(t, (*cutVM).rot)
		v.stopAndClose()
		v.B.PowerOn()
		v.awaitOldCopyDeleted()
		v.start()
		v.requireToDo()
	})
}

func TestOldCopyOutlastsErrorsOfItsComparison(t *testing.T) {
	t.Parallel()
	for name, file := range map[string]*failingFile{
		"its disk does not open":    {Opener: device.System, name: "data", atOpen: true},
		"its disk cannot be read":   {Opener: device.System, name: "data"},
		"its checksums do not open": {Opener: device.System, name: "sums", atOpen: true},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			v := newReplacedVM(t, (*cutVM).rot)
			repair := file.failUntilRepaired()
			v.B.Devices = file
			v.B.PowerOn()
			v.requireOldCopyKept()
			repair()
			v.awaitOldCopyDeleted()
			v.requireToDo()
		})
	}
	daemontest.RunVirtual(t, "the hints of a closed home cannot be read", func(t *testing.T) {
		var failing atomic.Bool
		v := newReplacedVM(t, func(v *cutVM) {
			v.rot()
			v.A.Devices = &failingFile{Opener: device.System, name: "digests", fails: func(int64, int) bool { return failing.Load() }}
		})
		v.stopAndClose()
		failing.Store(true)
		v.B.PowerOn()
		v.requireOldCopyKept()
		failing.Store(false)
		v.awaitOldCopyDeleted()
		v.start()
		v.requireToDo()
	})
}

func TestUnreadableOldCopyCanBeGivenUp(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "with discard-copy", func(t *testing.T) {
		v := newReplacedVM(t, (*cutVM).rot)
		v.B.Devices = &failingFile{Opener: device.System, name: "data", fails: func(int64, int) bool { return true }}
		v.B.PowerOn()
		v.requireOldCopyKept()
		discard := &v1.DoRequest_DiscardCopy{DiscardCopy: &v1.DiscardCopy{Vm: "db", On: "b"}}
		submit(t, v.A, &v1.DoRequest{Confirm: "db", Expect: v.A.Status().Vms[0].Revision, Order: discard})
		v.awaitOldCopyDeleted()
		v.settle()
		v.requireNoToDo()
	})
}

func TestOldCopyWithABadSectorOffersItsOtherBlocks(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "two blocks are doubtful", func(t *testing.T) {
		v := newReplacedVM(t, func(v *cutVM) {
			v.rot()
			v.overwrite(v.a, blockBytes, []byte("rot"))
		})
		v.B.Devices = &failingFile{Opener: device.System, name: "data", fails: func(at int64, _ int) bool { return at == blockBytes }}
		v.B.PowerOn()
		v.awaitOldCopyDeleted()
		v.requireToDo()
	})
}

// The hint must outlast a question that the other disk fails, or the resync overwrites the good version unseen.
func TestResyncWaitsForAFailingDiskToShowItsVersions(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "the disk fails for a second", func(t *testing.T) {
		v := newCutVM(t, "ha")
		v.cut(v.A, v.B)
		v.rot()
		v.A.PowerOn()
		v.read(rottenAt)
		var since atomic.Pointer[time.Time]
		v.B.Devices = &failingFile{Opener: device.System, name: "data", fails: func(at int64, bytes int) bool {
			if bytes >= blockBytes { // the question is the first read of more than a sector
				since.CompareAndSwap(nil, new(time.Now()))
			}
			return since.Load() != nil && time.Since(*since.Load()) < time.Second
		}}
		v.B.PowerOn()
		v.settle()
		require.NotNil(t, since.Load())
		v.requireToDo()
	})
}

func TestResyncOverwritesAnUnreadableVersionOfADoubtfulBlock(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "one sector is bad", func(t *testing.T) {
		v := newCutVM(t, "ha")
		v.cut(v.A, v.B)
		v.rot()
		v.A.PowerOn()
		v.read(rottenAt)
		w := &worn{Opener: device.System, path: v.b}
		w.spoilt.Store(rottenAt)
		v.B.Devices = w
		v.B.PowerOn()
		v.settle()
		require.True(t, v.W.Status().Redundant)
		require.Zero(t, w.spoilt.Load(), "the resync has rewritten the sector")
	})
}

// The old copy is on a's own device. d has replaced a and is lost too, so a gets a new copy as soon as it returns.
func TestOldCopyThatMakesRoomForANewOne(t *testing.T) {
	t.Parallel()
	begin := func(t *testing.T) *cutVM {
		v := newCutVM(t, "ha")
		d := v.Join("d")
		v.write(v.A, "db", 0, blockBytes)
		require.NoError(t, dialDisk(t, v.A).Flush())
		v.cut(v.A, v.B)
		v.overwrite(v.b, rottenAt+100, []byte("rot"))
		v.B.PowerOn()
		time.Sleep(6 * time.Minute)
		v.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_REDUNDANT })
		v.C.PowerOff()
		d.PowerOff()
		time.Sleep(6 * time.Minute)
		return v
	}
	requireNewCopy := func(v *cutVM) {
		time.Sleep(2 * time.Minute)
		vm := v.W.Status().Vms[0]
		require.Equal(v.t, v1.VM_REDUNDANT, vm.State)
		require.Equal(v.t, "a", vm.OtherCopy)
	}
	daemontest.RunVirtual(t, "is compared first", func(t *testing.T) {
		v := begin(t)
		v.A.PowerOn()
		requireNewCopy(v)
		v.W.AwaitToDo("VERSIONS_KEPT", "db", "b")
	})
	daemontest.RunVirtual(t, "is set aside if it cannot be read", func(t *testing.T) {
		v := begin(t)
		v.A.Devices = &failingFile{Opener: device.System, name: filepath.Base(v.a), fails: func(int64, int) bool { return true }}
		v.A.PowerOn()
		requireNewCopy(v)
		v.W.AwaitToDo("COPY_SET_ASIDE", "db", "a")
		v.awaitEvents(v.A, "old-copy-set-aside a")
	})
}

// b's only copy has a corrupt block that nobody has read, and a's old copy has to make room before a first copy could find that.
func TestFormerDeviceRepairsTheCopyThatReplacesIt(t *testing.T) {
	t.Parallel()
	for name, addsDisk := range map[string]bool{"alone": false, "beside a disk in a file": true} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			v := &cutVM{newCheckedVM(t, "ha", week)}
			file, want := "data", v.data
			if addsDisk {
				file, want = "data-xvdb", make([]byte, checkedBytes)
				v.disks["db/xvdb"] = want
				v.stopAndClose()
				add := &v1.Configure{Vm: "db", AddDisks: []*v1.NewDisk{{Bytes: checkedBytes}}}
				submit(t, v.A, &v1.DoRequest{Order: &v1.DoRequest_Configure{Configure: add}})
				v.start()
				v.settle()
				v.write(v.A, "db/xvdb", 0, checkedBytes)
			}
			d := v.Join("d")
			time.Sleep(90 * time.Second) // the checksums are secured
			v.A.PowerOff()
			time.Sleep(6 * time.Minute)
			v.C.PowerOff()
			d.PowerOff()
			time.Sleep(6 * time.Minute)
			v.overwrite(filepath.Join(v.B.Copies("db"), file), rottenAt+100, []byte("rot"))
			v.A.PowerOn()
			time.Sleep(2 * time.Minute)
			require.True(t, equals(t, filepath.Join(v.B.Copies("db"), file), want))
			require.True(t, equals(t, filepath.Join(v.A.Copies("db"), file), want))
			require.Equal(t, addsDisk, daemontest.FindToDo(v.W.Status(), "COPY_SET_ASIDE", "db", "a") != nil)
		})
	}
}
