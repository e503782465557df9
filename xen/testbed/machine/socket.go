package machine

import (
	"context"
	"errors"
	"io"
	"net"
)

// listener is a Unix socket of a process, in memory.
type listener struct {
	p       *Process
	path    string
	backlog []net.Conn
}

// ListenDisk is the value for daemon.Config.ListenDisk. It replaces a listener at the same path.
func (p *Process) ListenDisk(path string) (net.Listener, error) {
	l := &listener{p: p, path: path}
	p.m.lan.mu.Lock()
	defer p.m.lan.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil, ErrKilled
	}
	p.listeners[path] = l
	p.m.changed.Broadcast()
	return l, nil
}

// listenerOf returns the socket behind a VM's device, or nil if nobody listens or the device was detached.
func (m *Machine) listenerOf(v *vm, device *blockDevice) *listener {
	if m.process == nil || m.devices[v.spec.Name] != device {
		return nil
	}
	return m.process.listeners[device.socket]
}

// dial returns the client's end of a new connection. The mutex is held.
func (l *listener) dial() net.Conn {
	client, server := net.Pipe()
	context.AfterFunc(l.p.ctx, func() { _ = server.Close() })
	l.backlog = append(l.backlog, serverConn{server, l.p})
	l.p.m.changed.Broadcast()
	return client
}

func (l *listener) closed() bool { return l.p.listeners[l.path] != l }

func (l *listener) Accept() (net.Conn, error) {
	l.p.m.lan.mu.Lock()
	defer l.p.m.lan.mu.Unlock()
	if err := l.p.await(func() bool { return len(l.backlog) > 0 || l.closed() }); err != nil || l.closed() {
		return nil, net.ErrClosed
	}
	conn := l.backlog[0]
	l.backlog = l.backlog[1:]
	return conn, nil
}

func (l *listener) Close() (err error) {
	l.p.m.lan.mu.Lock()
	defer l.p.m.lan.mu.Unlock()
	if !l.closed() {
		delete(l.p.listeners, l.path)
	}
	for _, conn := range l.backlog {
		err = errors.Join(err, conn.Close())
	}
	l.p.m.changed.Broadcast()
	return err
}

func (l *listener) Addr() net.Addr { return &net.UnixAddr{Name: l.path, Net: "unix"} }

// serverConn is the process's end of a connection. Nothing passes while the process is stopped, or after it was killed.
type serverConn struct {
	net.Conn
	p *Process
}

func (c serverConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.runs() || errors.Is(err, io.ErrClosedPipe) {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c serverConn) Write(b []byte) (int, error) {
	if !c.runs() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// runs waits while the process is stopped, and reports false if it was killed.
func (c serverConn) runs() bool {
	c.p.m.lan.mu.Lock()
	defer c.p.m.lan.mu.Unlock()
	return c.p.await(func() bool { return true }) == nil
}
