package daemon_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// notedWay notes what is asked of a host's kernel, and has devices with names that tell whose they are.
type notedWay struct {
	mu      sync.Mutex
	asked   []string
	devices map[string]bool
	stepped map[string]bool
	refuses string          // the device that is no mapped one
	led     map[string]bool // by device: its guest uses a served disk instead
}

// noteWay gives a host one, and returns when its pool is whole again.
func noteWay(m *daemontest.Member) *notedWay {
	w := &notedWay{devices: map[string]bool{}, stepped: map[string]bool{}, led: map[string]bool{}}
	m.Stop()
	m.Attacher = w
	m.Start()
	m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	return w
}

func (w *notedWay) note(words ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = append(w.asked, strings.Join(words, " "))
}

// hears waits until so much was asked as is expected: the daemon does it beside its answers.
func (w *notedWay) hears(t *testing.T, want ...string) {
	t.Helper()
	var asked []string
	assert.Eventually(t, func() bool {
		asked = append(asked, w.told()...)
		return len(asked) >= len(want)
	}, 10*time.Second, time.Millisecond)
	require.Equal(t, want, asked)
}

// told returns what was asked since the last call.
func (w *notedWay) told() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	asked := w.asked
	w.asked = nil
	return asked
}

func (w *notedWay) Attach(d hypervisor.ServedDisk, _ bool) (string, error) {
	w.note("attach", d.Name)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.devices[d.Name] = true
	return "/dev/of/" + d.Name, nil
}

func (w *notedWay) Resize(d hypervisor.ServedDisk) error {
	w.note("grow", d.Name)
	return nil
}

func (w *notedWay) Invalidate(hypervisor.ServedDisk) error { return nil }

func (w *notedWay) Detach(d hypervisor.ServedDisk) error {
	if w.has(d.Name) {
		w.note("detach", d.Name)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.devices, d.Name)
	return nil
}

// has reports whether a disk is a device.
func (w *notedWay) has(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.devices[name]
}

func (w *notedWay) Backing(d hypervisor.ServedDisk) (string, error) {
	if d.Own == w.refuses {
		return "", errors.New("it is not a device-mapper device")
	}
	w.note("below", d.Name)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stepped[d.Name] = true
	below := d.Own + ".below"
	if err := os.Symlink(d.Own, below); !errors.Is(err, os.ErrExist) {
		return below, err
	}
	return below, nil
}

func (w *notedWay) Bypassed(d hypervisor.ServedDisk) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.led[d.Own], nil
}

func (w *notedWay) Interpose(d hypervisor.ServedDisk, to string) error {
	w.note("step in", to)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.led[d.Own] = true
	return nil
}

func (w *notedWay) Restore(d hypervisor.ServedDisk) error {
	w.note("step out", d.Name)
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.stepped, d.Name)
	delete(w.led, d.Own)
	return nil
}

func (w *notedWay) HasBacking(d hypervisor.ServedDisk) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stepped[d.Name]
}

// TestGuestsGetTheirDisks: a running guest is led to all of its disks, on the other host it is made with them, and both get their own back.
func TestGuestsGetTheirDisks(t *testing.T) { daemontest.Virtual(t, testGuestsGetTheirDisks) }

func testGuestsGetTheirDisks(t *testing.T) {
	p := daemontest.Start(t)
	a, b := noteWay(p.A), noteWay(p.B)
	image := func(name string, size int64) string {
		require.NoError(t, os.WriteFile(p.A.Image(name), nil, 0o600))
		require.NoError(t, os.Truncate(p.A.Image(name), size))
		return p.A.Image(name)
	}
	system, log := image("db", 1<<20), image("db/xvdb", 1<<20)
	protect := &v1.Protect{Vm: "db", Level: "ha", Config: "name = 'db'\ndisk = [ '" + system + ",raw,xvda,rw', '" + log + ",,xvdb,ro', '/nowhere/win.iso,,hdc,cdrom' ]"}
	do := func(r *v1.DoRequest) *v1.DoResponse {
		t.Helper()
		answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(r))
		require.NoError(t, err)
		return answer.Msg
	}
	require.NoError(t, p.A.Host.Start("db"))
	a.refuses = log
	require.Contains(t, do(&v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: protect}}).Text, "not a device-mapper device")
	a.hears(t, "attach db", "below db", "attach db/xvdb", "detach db", "step out db", "detach db/xvdb")
	a.refuses = ""
	answer := do(&v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: protect}})
	require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	a.hears(t, "attach db", "below db", "attach db/xvdb", "below db/xvdb", "step in /dev/of/db", "step in /dev/of/db/xvdb")

	p.A.PowerOff()
	var seen *v1.VM
	p.B.Await(func(s *v1.StatusResponse) bool {
		seen = s.Vms[0]
		return seen.RunsOn == "b" && seen.State == v1.VM_ONE_COPY
	})
	b.hears(t, "attach db", "attach db/xvdb")
	_, disks, _ := strings.Cut(p.B.Host.Config("db"), "hdc,cdrom' ]")
	require.Contains(t, disks, `disk = [ "format=raw,vdev=xvda,access=rw,target=/dev/of/db", "format=raw,vdev=xvdb,access=ro,target=/dev/of/db/xvdb", `+
		`"format=raw,vdev=hdc,devtype=cdrom,access=ro,target=" ]`)

	clear(a.stepped) // with the host's power
	clear(a.devices)
	p.A.PowerOn()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	answer = do(&v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}})
	require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
	p.A.Await(func(s *v1.StatusResponse) bool {
		seen = s.Vms[0]
		return seen.State == v1.VM_OFF
	})
	answer = do(&v1.DoRequest{Order: &v1.DoRequest_Forget{Forget: &v1.AboutVM{Vm: "db"}}, Confirm: "db", Expect: seen.Revision})
	require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
	released := p.B.Copies("db") + ".released"
	require.Eventually(t, func() bool { return !there(p.A.Copies("db")) && there(released) }, 10*time.Second, 10*time.Millisecond)
	files, err := os.ReadDir(released)
	require.NoError(t, err)
	require.Len(t, files, 2)
	require.Equal(t, []string{"data", "data-xvdb"}, []string{files[0].Name(), files[1].Name()})
	require.FileExists(t, system)
	require.FileExists(t, log)
	b.hears(t, "detach db", "detach db/xvdb")
}

func there(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// TestGuestThatLeftNothing: a guest that was taken in while it ran may be ended while there is no daemon. Its copy is not opened before its device leads to
// what is on it again.
func TestGuestThatLeftNothing(t *testing.T) { daemontest.Virtual(t, testGuestThatLeftNothing) }

func testGuestThatLeftNothing(t *testing.T) {
	p := daemontest.Start(t)
	way := noteWay(p.A)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.A.Stop()
	guest, err := p.A.Host.Find("db")
	require.NoError(t, err)
	require.NoError(t, guest.Destroy(t.Context()))
	way.told()
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	require.Regexp(t, "^detach db, step out db", strings.Join(way.told(), ", "))
}

// TestGuestThatWentOnElsewhere: a guest ends while its host has no daemon, and boots on the other one. Its device must not stay: whoever read it would wait for ever.
func TestGuestThatWentOnElsewhere(t *testing.T) { daemontest.Virtual(t, testGuestThatWentOnElsewhere) }

func testGuestThatWentOnElsewhere(t *testing.T) {
	p := daemontest.Start(t)
	way := noteWay(p.B)
	p.A.ProtectDisk("db", "ha", 1<<20)
	runsOn := func(host string) func(*v1.StatusResponse) bool {
		return func(s *v1.StatusResponse) bool {
			return len(s.Vms) == 1 && s.Vms[0].RunsOn == host && (s.Redundant || s.Vms[0].State == v1.VM_ONE_COPY)
		}
	}
	whole := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.W.Await(whole)
	p.A.PowerOff()
	p.W.Await(runsOn("b"))
	p.A.PowerOn()
	p.W.Await(whole)
	require.True(t, way.has("db"))

	p.B.Stop()
	guest, err := p.B.Host.Find("db")
	require.NoError(t, err)
	require.NoError(t, guest.Destroy(t.Context()))
	p.W.Await(runsOn("a"))
	p.B.Start()
	p.W.Await(whole)
	require.False(t, way.has("db"))
}

// TestGuestHearsOfItsSizeLater: the daemon may end when the pool has decided that a disk is larger, and before the guest knows.
func TestGuestHearsOfItsSizeLater(t *testing.T) { daemontest.Virtual(t, testGuestHearsOfItsSizeLater) }

func testGuestHearsOfItsSizeLater(t *testing.T) {
	p := daemontest.Start(t)
	way := noteWay(p.A)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.A.Stop()
	way.told()
	p.A.Start()
	way.hears(t, "attach db", "below db", "step in /dev/of/db", "grow db")
}

// TestStrayedGuest: when somebody changes the volume of a guest that was taken in while it ran, the guest writes past
// its mirror. What it wrote counts, and its other copy is made anew.
func TestStrayedGuest(t *testing.T) { daemontest.Virtual(t, testStrayedGuest) }

func testStrayedGuest(t *testing.T) {
	p := daemontest.Start(t)
	way := noteWay(p.A)
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.W.Await(redundant)
	c, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	require.NoError(t, c.Write(0, bytes.Repeat([]byte("first "), 1<<17)))
	require.NoError(t, c.Flush())
	f, err := os.OpenFile(p.A.Image("db"), os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("second"), 70_000)
	require.NoError(t, errors.Join(err, f.Truncate(2<<20), f.Close()))
	way.mu.Lock()
	delete(way.led, p.A.Image("db"))
	way.mu.Unlock()
	require.Eventually(t, func() bool {
		bypassed, _ := way.Bypassed(hypervisor.ServedDisk{Own: p.A.Image("db")})
		return !bypassed
	}, time.Minute, time.Millisecond, "it is led to its mirror again")
	p.A.Await(redundant)
	p.W.Await(redundant)
	require.Contains(t, p.A.Grow("db", "", 0), "db now has the larger size")
	p.W.Await(redundant)
	ours, err := os.ReadFile(p.A.Image("db"))
	require.NoError(t, err)
	theirs, err := os.ReadFile(filepath.Join(p.B.Copies("db"), "data"))
	require.NoError(t, err)
	require.True(t, bytes.Equal(ours, theirs))
	require.Len(t, ours, 2<<20)
	require.Equal(t, "second", string(ours[70_000:70_006]))

	for _, command := range []*v1.DoRequest{
		{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}}, {Order: &v1.DoRequest_Start{Start: &v1.AboutVM{Vm: "db"}}},
	} {
		answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(command))
		require.NoError(t, err)
		require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
		p.A.Await(func(s *v1.StatusResponse) bool { return redundant(s) || s.Vms[0].State == v1.VM_OFF })
	}
	p.A.Await(redundant)
	require.Never(t, func() bool { return p.A.Status() == nil }, time.Second, 100*time.Millisecond, "it uses its own device rightly")
	require.NotNil(t, p.A.Status())
}

func (*notedWay) Prepare() error { return nil }

// DeviceEvents reports that they are not counted.
func (*notedWay) DeviceEvents() uint64 { return 0 }

// Describe returns the properties of a file.
func (*notedWay) Describe(string) (hypervisor.DiskProperties, error) {
	return hypervisor.DiskProperties{SectorSize: 512, Discard: true}, nil
}
