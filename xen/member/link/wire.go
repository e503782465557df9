package link

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/iolock"
	"holdfast/xen/base/nonblock"
)

// wire is a connection below its encryption. That reads and writes small parts, and each would cost a call of the kernel and wake the other end. The wire
// takes several together.
type wire struct {
	net.Conn
	reader *bufio.Reader // nil: nobody has read yet
	filled bool          // one read has filled the first buffer
	source io.Reader     // what fills it; nil: the connection, whose reader sleeps until something comes
	closed atomic.Pointer[func()]

	carried atomic.Int64 // bytes, in both directions
	limit   int64        // see onWorn; 0: there is none
	worn    func()

	mu      iolock.Mutex // TLS also writes alerts when it reads or closes
	most    int          // what is written waits for flush, or until there is so much of it
	waiting []byte
}

const (
	// together is how many bytes one call of the kernel is to carry.
	together = 128 << 10
	// firstBuffer is enough for a connection that carries one question, or only heartbeats.
	firstBuffer = 4 << 10
	// whole is up to what size a message leaves in one call all the same. The other end can do nothing with a part, and each would wake it.
	whole = 2 << 20
)

// below returns the wire of an encrypted connection.
func below(conn *tls.Conn) *wire { return conn.NetConn().(*wire) }

// onClose has f called by the first Close from now on.
func (w *wire) onClose(f func()) { w.closed.Store(&f) }

// onWorn has f called once, when the wire has carried limit bytes from now on. f must not wait. Nobody else may use the wire yet.
func (w *wire) onWorn(limit int64, f func()) {
	w.carried.Store(0)
	w.limit, w.worn = limit, f
}

func (w *wire) count(bytes int) {
	if total := w.carried.Add(int64(bytes)); total >= w.limit && total-int64(bytes) < w.limit {
		w.worn()
	}
}

func (w *wire) Close() error {
	if f := w.closed.Swap(nil); f != nil {
		(*f)()
	}
	return w.Conn.Close()
}

func (w *wire) Read(b []byte) (int, error) {
	switch {
	case w.reader == nil:
		w.reader = bufio.NewReaderSize(filler{w}, firstBuffer)
	case w.filled && w.reader.Size() < together && w.reader.Buffered() == 0:
		w.reader = bufio.NewReaderSize(filler{w}, together)
	}
	n, err := w.reader.Read(b)
	w.count(n)
	w.filled = w.filled || n+w.reader.Buffered() >= firstBuffer
	return n, err
}

// filler fills a wire's reader from the source that it has by now.
type filler struct{ *wire }

func (f filler) Read(b []byte) (int, error) {
	if f.source != nil {
		return f.source.Read(b)
	}
	return f.Conn.Read(b)
}

// socket returns the kernel's, or nil if the connection is not the kernel's.
func (w *wire) socket() (socket syscall.RawConn) {
	if raw, ok := w.Conn.(syscall.Conn); ok {
		socket, _ = raw.SyscallConn()
	}
	return socket
}

// interactive is TC_PRIO_INTERACTIVE, the highest priority of a socket that needs no privilege.
const interactive = 6

// prioritize has the connection's packets leave before those of bulk copies that fill the NIC's queue. pfifo_fast, the kernel's default
// queueing discipline, needs that; fq_codel prefers a thin flow by itself.
func (w *wire) prioritize() {
	if socket := w.socket(); socket != nil { // without the priority the connection still works
		_ = socket.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, interactive) })
	}
}

func (w *wire) Write(b []byte) (int, error) {
	w.count(len(b))
	if err := w.add(func(waiting []byte) []byte { return append(waiting, b...) }); err != nil {
		return 0, err
	}
	return len(b), nil
}

// add writes what more appends to that which waits.
func (w *wire) add(more func(waiting []byte) []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting = more(w.waiting); len(w.waiting) < w.most {
		return nil
	}
	return w.send()
}

// gather has what is written wait from now on, up to so many bytes.
func (w *wire) gather(most int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.most = most
}

func (w *wire) flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.send()
}

// tryFlush sends as much as the socket takes without waiting, and reports whether that was all.
func (w *wire) tryFlush() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	sent := nonblock.TryWrite(w.Conn, w.waiting)
	w.waiting = append(w.waiting[:0], w.waiting[sent:]...)
	return len(w.waiting) == 0
}

// drained reports whether all that was received has been read.
func (w *wire) drained() bool { return w.reader == nil || w.reader.Buffered() == 0 }

func (w *wire) send() error {
	if len(w.waiting) == 0 {
		return nil
	}
	_, err := w.Conn.Write(w.waiting)
	w.waiting = w.waiting[:0]
	return err
}

// stream is a connection for large writes.
type stream struct{ *tls.Conn }

func (s stream) Write(b []byte) (int, error) {
	w := below(s.Conn)
	w.gather(together)
	n, err := s.Conn.Write(b)
	return n, errors.Join(err, w.flush())
}

// Close says no farewell, which would wait behind a write that the other end does not take. Parts of a stream have their own lengths.
func (s stream) Close() error { return s.NetConn().Close() }
