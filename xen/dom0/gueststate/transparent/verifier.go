package transparent

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

var errUnverified = errors.New("its kernel has not been verified yet")

// A guest whose kernel cannot be verified may still be booting, so that is tried again: soon at first, and then ever more rarely.
const firstRetry, lastRetry = 2 * time.Second, 10 * time.Minute

// verifier reads a guest's kernel tables in the background. It belongs to the Source's goroutine.
type verifier struct {
	prepare func() (load func() (*kernel, error)) // load runs in the background

	running sync.WaitGroup
	result  atomic.Pointer[verdict] // nil until the first attempt has ended
	began   *verdict                // what result was when the newest attempt began
	started bool
	delay   time.Duration
}

type verdict struct {
	kernel *kernel
	err    error
	at     time.Time
}

// current returns the verified kernel, or why there is none. It begins another attempt when one is due.
func (v *verifier) current() (*kernel, error) {
	last := v.result.Load()
	switch {
	case last == nil:
		v.start()
		return nil, errUnverified
	case last.err != nil && time.Since(last.at) >= v.delay:
		v.start()
	}
	return last.kernel, last.err
}

func (v *verifier) first() bool { return v.started && v.result.Load() == nil }

// start begins an attempt, unless one is under way.
func (v *verifier) start() {
	if v.started && v.result.Load() == v.began {
		return
	}
	v.started, v.began, v.delay = true, v.result.Load(), min(max(2*v.delay, firstRetry), lastRetry)
	load := v.prepare()
	v.running.Go(func() {
		k, err := load()
		v.result.Store(&verdict{k, err, time.Now()})
	})
}

// reject withdraws the verified kernel.
func (v *verifier) reject(why error) {
	v.running.Wait()
	v.delay = firstRetry
	v.result.Store(&verdict{err: why, at: time.Now()})
}

// prepareLoad takes a vCPU's registers and its top-level page tables, in one short pause: they belong to a process, which may end and
// leave the frames to a guest user's data. What it returns reads the kernel's tables through a handle of its own, while the guest runs.
func prepareLoad(x *hypercall.Xen, d hypercall.Domain, memory linux.Memory) func() (*kernel, error) {
	roots := &mappings{xen: x, domain: d}
	registers, tables, err := readRoots(x, d, roots)
	err = errors.Join(err, roots.close())
	return func() (*kernel, error) {
		if err != nil {
			return nil, err
		}
		own, err := hypercall.Open()
		if err != nil {
			return nil, err
		}
		from := &mappings{xen: own, domain: d, pages: tables}
		k, err := loadKernel(from, memory, registers)
		return k, errors.Join(err, from.close(), own.Close())
	}
}

func readRoots(x Xen, d hypercall.Domain, memory linux.Memory) (r linux.Registers, tables map[state.Frame][]byte, err error) {
	if err := x.Pause(d); err != nil {
		return r, nil, err
	}
	defer func() { err = errors.Join(err, x.Unpause(d)) }()
	c, err := readContext(x, d)
	if err != nil {
		return r, nil, err
	}
	r, tables = linux.Registers{CR3: c.cpus[0].get(cpuCR3), CR4: c.cpus[0].get(cpuCR4), LSTAR: c.cpus[0].get(cpuLSTAR)}, map[state.Frame][]byte{}
	root := frameOf(r.CR3 & (1<<52 - 1))
	for _, f := range []state.Frame{root, root &^ 1} { // with page table isolation, the kernel's table comes before the user's
		if page, err := memory.Page(f); err == nil {
			tables[f] = bytes.Clone(page)
		}
	}
	return r, tables, nil
}
