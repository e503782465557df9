package devicemodel

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/privcmd"
)

// QEMU can act on a guest by itself only through Xen. It makes a hypercall to set an interrupt line or send an MSI, and right after each
// write to the guest's memory, to mark the page in the dirty log (xen_hvm_modified_memory). That holds for every emulated device, whether
// a timer, input or a completed disk request sets it off. So it is enough to count the hypercalls of the main thread, which runs them all.

// callsOfCont is the number of hypercalls in the command cont: it enables the I/O server. A counter that misses this one proves nothing.
const callsOfCont = 1

// threadedOptions have another thread act on the guest. With QXL it is that of SPICE, which writes to the NIC's rings (hw/display/qxl.c).
var threadedOptions = []string{"iothread", "qxl"}

// watcher observes the main thread of a QEMU.
type watcher struct {
	calls privcmd.Counter
	stat  *os.File // in /proc

	counted    bool   // beforeSave is that of the last Stop
	beforeSave uint64 // the number of hypercalls
	saved      []byte // by the last Save; nil: none has followed the last Stop
}

// Watch lets Unchanged succeed, from the next Stop on. pid is QEMU's process, and Begin must have been called.
func (m *Model) Watch(pid int) error {
	thread := fmt.Sprintf("/proc/%d/task/%d/", pid, pid)
	arguments, err := os.ReadFile(thread + "cmdline")
	if err != nil {
		return err
	}
	for _, option := range threadedOptions {
		if bytes.Contains(arguments, []byte(option)) {
			return fmt.Errorf("with %s, its QEMU runs devices in other threads than the main one", option)
		}
	}
	stat, err := os.Open(thread + "stat")
	if err != nil {
		return err
	}
	calls, err := privcmd.CountCalls(pid)
	if err != nil {
		return errors.Join(err, stat.Close())
	}
	m.watcher = &watcher{calls: calls, stat: stat}
	return nil
}

// Unchanged returns the state of the last Save if QEMU has not acted on the guest by itself since, and nil in any doubt. It sends no
// command, and knows nothing of the guest's requests. The caller must not change the state.
func (m *Model) Unchanged() []byte {
	w := m.watcher
	if w == nil || !w.counted || m.stopped || m.discChanged.Load() {
		return nil
	}
	// A thread that sleeps is not between a write and its hypercall, so this has to be asked first.
	if !w.sleeps() {
		return nil
	}
	if calls, err := w.calls.Count(); err != nil || calls != w.beforeSave+callsOfCont {
		return nil
	}
	return w.saved
}

// sleeps is false too for a QEMU that has exited, or was stopped by a signal.
func (w *watcher) sleeps() bool {
	var buffer [64]byte // the ID, a name of at most 15 bytes in parentheses, the state, and then numbers
	n, _ := w.stat.ReadAt(buffer[:], 0)
	afterName := buffer[bytes.LastIndexByte(buffer[:n], ')')+1 : n]
	return bytes.HasPrefix(afterName, []byte(" S "))
}

// forgetState is the first step of each Stop.
func (m *Model) forgetState() {
	m.discChanged.Store(false)
	if w := m.watcher; w != nil {
		w.counted, w.saved = false, nil
	}
}

// countBeforeSave leaves no moment unwatched: a stopped QEMU still takes input, and cont starts its timers before it answers.
func (m *Model) countBeforeSave() {
	if w := m.watcher; w != nil {
		calls, err := w.calls.Count()
		w.beforeSave, w.counted = calls, err == nil
	}
}

func (m *Model) rememberState(state []byte) {
	if w := m.watcher; w != nil {
		w.saved = bytes.Clone(state)
	}
}

func (m *Model) endWatch() error {
	w := m.watcher
	if w == nil {
		return nil
	}
	m.watcher = nil
	w.calls.Close()
	return w.stat.Close()
}

// noteDiscChange has the next checkpoint save the state. The drive raises no interrupt while the guest has disabled that, and a twin
// that has the new disc must not tell its guest that it is still the old one.
func noteDiscChange(d hypercall.Domain) {
	checkpointed.Lock()
	defer checkpointed.Unlock()
	if m := checkpointed.models[d]; m != nil {
		m.discChanged.Store(true)
	}
}
