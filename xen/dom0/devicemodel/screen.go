package devicemodel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/qmp"
)

// OpenScreen returns a connection to the VNC server of a domain's device model, without its password. The toolstack always gives QEMU such a
// server: with vnc=0 it is "-vnc none", which listens nowhere. QEMU gets its end of the connection through the toolstack's socket.
func OpenScreen(ctx context.Context, d hypercall.Domain) (io.ReadWriteCloser, error) {
	return openScreen(ctx, d, toolSocket)
}

func openScreen(ctx context.Context, d hypercall.Domain, socket string) (io.ReadWriteCloser, error) {
	client, err := qmp.Dial(ctx, fmt.Sprintf(socket, d))
	if err != nil {
		return nil, failed(d, "connect", err)
	}
	defer client.Close()
	viewer, err := addVNCClient(ctx, client, d)
	if err != nil {
		return nil, err
	}
	redrawer, err := addVNCClient(ctx, client, d)
	if err != nil {
		return nil, errors.Join(err, viewer.Close())
	}
	go keepRedrawing(redrawer, d)
	return &screen{ReadWriteCloser: viewer, redrawer: redrawer}, nil
}

func addVNCClient(ctx context.Context, client *qmp.Client, d hypercall.Domain) (io.ReadWriteCloser, error) {
	const name = "holdfast-vnc"
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("create a socket for the screen: %w", err)
	}
	own := os.NewFile(uintptr(ends[0]), "screen")
	if err = client.SendPipe(ctx, name, os.NewFile(uintptr(ends[1]), "screen")); err == nil {
		err = client.Do(ctx, "add_client", map[string]any{"protocol": "vnc", "fdname": name, "skipauth": true}, nil)
	}
	if err != nil {
		return nil, errors.Join(failed(d, "add a VNC client", err), own.Close())
	}
	return BetweenCheckpoints(d, own), nil
}

// What a client sends (RFC 6143, 7.1, 7.3.1 and 7.5.1).
const (
	vncHandshake   = "RFB 003.008\n\x01\x01" // the version, security type None, and the shared flag
	minorVersionAt = 10
	setPixelFormat = "\x00\x00\x00\x00" + "\x20\x18\x00\x01" + "\x00\xff\x00\xff\x00\xff" + "\x10\x08\x00" + "\x00\x00\x00"
)

// screen is a viewer's connection. It sets the shared flag, without which QEMU would disconnect all other clients.
type screen struct {
	io.ReadWriteCloser
	redrawer io.Closer

	sent     int // bytes of the handshake
	sharedAt int // the position of the flag; 0: not known yet
}

func (s *screen) Write(b []byte) (int, error) {
	if s.sent < len(vncHandshake) {
		b = append([]byte(nil), b...)
	}
	for i := 0; i < len(b) && s.sent < len(vncHandshake); i, s.sent = i+1, s.sent+1 {
		switch {
		case s.sent == minorVersionAt && b[i] < '7': // the server chooses the security type
			s.sharedAt = len(vncHandshake) - 2
		case s.sent == minorVersionAt:
			s.sharedAt = len(vncHandshake) - 1
		case s.sent > minorVersionAt && s.sent == s.sharedAt:
			b[i] = 1
		}
	}
	return s.ReadWriteCloser.Write(b)
}

func (s *screen) Close() error { return errors.Join(s.ReadWriteCloser.Close(), s.redrawer.Close()) }

// redrawInterval is how late a change can appear on the screen of a guest that has checkpoints.
const redrawInterval = 200 * time.Millisecond

// keepRedrawing has QEMU read the whole screen again and again while a domain has checkpoints, until conn is closed.
//
// Xen reports as changed the pages of video memory that are writable, and each checkpoint write-protects all pages (arch/x86/mm/hap/hap.c). So
// QEMU would never learn of some changes. SetPixelFormat from any client makes it read everything (ui/vnc.c), and viewers get only what differs.
func keepRedrawing(conn io.ReadWriteCloser, d hypercall.Domain) {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_, _ = io.Copy(io.Discard, conn)
	}()
	ticker := time.NewTicker(redrawInterval)
	defer ticker.Stop()
	_, err := io.WriteString(conn, vncHandshake)
	for was := false; err == nil; {
		select {
		case <-closed:
			return
		case <-ticker.C:
		}
		is := isCheckpointed(d)
		if is || was {
			_, err = io.WriteString(conn, setPixelFormat)
		}
		was = is
	}
}
