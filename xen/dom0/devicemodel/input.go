package devicemodel

import (
	"errors"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/hypercall"
)

// checkpointed has the Models of this process that take checkpoints, so that whoever else talks to their QEMUs can follow them. Its mutex also
// guards their field resumed, and is never held while waiting.
var checkpointed = struct {
	sync.Mutex
	models map[hypercall.Domain]*Model
}{models: map[hypercall.Domain]*Model{}}

func (m *Model) register() {
	checkpointed.Lock()
	defer checkpointed.Unlock()
	checkpointed.models[m.domain] = m
}

func (m *Model) unregister() {
	m.releaseInput()
	checkpointed.Lock()
	defer checkpointed.Unlock()
	if checkpointed.models[m.domain] == m {
		delete(checkpointed.models, m.domain)
	}
}

func isCheckpointed(d hypercall.Domain) bool {
	checkpointed.Lock()
	defer checkpointed.Unlock()
	return checkpointed.models[d] != nil
}

func (m *Model) holdInput() {
	checkpointed.Lock()
	defer checkpointed.Unlock()
	if m.resumed == nil {
		m.resumed = make(chan struct{})
	}
}

func (m *Model) releaseInput() {
	checkpointed.Lock()
	defer checkpointed.Unlock()
	if m.resumed != nil {
		close(m.resumed)
		m.resumed = nil
	}
}

// BetweenCheckpoints returns a connection to a device of a domain whose writes wait while its device model is stopped. A stopped QEMU drops keys
// and mouse events (ui/input.c), and serial input would raise an interrupt in the midst of a checkpoint. f must be in non-blocking mode.
func BetweenCheckpoints(d hypercall.Domain, f *os.File) io.ReadWriteCloser {
	closed := make(chan struct{})
	return &input{domain: d, file: f, closed: closed, markClosed: sync.OnceFunc(func() { close(closed) })}
}

type input struct {
	domain     hypercall.Domain
	file       *os.File
	closed     <-chan struct{}
	markClosed func()
}

func (i *input) Read(b []byte) (int, error) { return i.file.Read(b) }

func (i *input) Close() error {
	i.markClosed()
	return i.file.Close()
}

func (i *input) Write(b []byte) (written int, err error) {
	for written < len(b) {
		n, resumed, err := i.writeUnlessStopped(b[written:])
		if written += n; err != nil {
			return written, err
		}
		if resumed != nil {
			select {
			case <-resumed:
			case <-i.closed:
				return written, os.ErrClosed
			}
		}
	}
	return written, nil
}

// writeUnlessStopped writes under the mutex, so that QEMU has the input before the next command to stop.
func (i *input) writeUnlessStopped(b []byte) (n int, resumed <-chan struct{}, err error) {
	raw, err := i.file.SyscallConn()
	if err != nil {
		return 0, nil, err
	}
	var failure error
	err = raw.Write(func(fd uintptr) (done bool) {
		checkpointed.Lock()
		defer checkpointed.Unlock()
		if m := checkpointed.models[i.domain]; m != nil && m.resumed != nil {
			resumed, failure = m.resumed, nil
			return true
		}
		n, failure = unix.Write(int(fd), b)
		return failure != unix.EAGAIN
	})
	if failure == unix.EINTR {
		failure = nil
	}
	return max(n, 0), resumed, errors.Join(err, failure)
}
