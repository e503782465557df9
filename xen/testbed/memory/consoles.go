package memory

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"

	"holdfast/xen/hypervisor"
)

// OpenSerial implements hypervisor.Consoles. The guest greets, and echoes what is typed.
func (h *Host) OpenSerial(_ context.Context, name string) (io.ReadWriteCloser, error) {
	return h.openConsole(name, func(conn net.Conn) error {
		_, err := fmt.Fprintf(conn, "The simulated guest \x1b[1;32m%s\x1b[0m echoes what you type.\r\n", name)
		for typed := make([]byte, 1024); err == nil; {
			var n int
			if n, err = conn.Read(typed); err == nil {
				_, err = conn.Write(bytes.ReplaceAll(typed[:n], []byte("\r"), []byte("\r\n")))
			}
		}
		return err
	})
}

// OpenScreen implements hypervisor.Consoles. The guest shows colour bars, and below them a white square for each key that was pressed on this
// connection. One whose configuration has vga = "none" has no screen.
func (h *Host) OpenScreen(_ context.Context, name string) (io.ReadWriteCloser, error) {
	if strings.Contains(h.Config(name), `vga = "none"`) {
		return nil, hypervisor.ErrNoConsole
	}
	return h.openConsole(name, func(conn net.Conn) error { return (&screen{conn: conn}).serve() })
}

func (h *Host) openConsole(name string, serve func(net.Conn) error) (io.ReadWriteCloser, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.domains[name] == nil {
		return nil, hypervisor.ErrGone
	}
	viewer, guest := net.Pipe()
	go func() {
		defer guest.Close()
		_ = serve(guest) // until the viewer leaves
	}()
	return viewer, nil
}

// The screen, in pixels.
const screenWidth, screenHeight, square = 320, 200, 20

// The messages of a VNC client (RFC 6143, 7.5), and how many bytes follow their type at least.
const setPixelFormat, setEncodings, updateRequest, keyEvent, pointerEvent, cutText = 0, 2, 3, 4, 5, 6

var messageBytes = map[byte]int{setPixelFormat: 19, setEncodings: 3, updateRequest: 9, keyEvent: 7, pointerEvent: 5, cutText: 7}

// screen is a VNC server that speaks version 3.8, and sends raw pixels of 32 bits.
type screen struct {
	conn net.Conn
	err  error // the first one; nothing is sent or received after it

	shifts             [3]byte // of red, green and blue
	keys               int
	changed, requested bool
}

func (s *screen) send(values ...any) {
	var message []byte
	for _, v := range values {
		message, _ = binary.Append(message, binary.BigEndian, v) // all have a fixed size
	}
	if s.err == nil {
		_, s.err = s.conn.Write(message)
	}
}

func (s *screen) receive(n int) []byte {
	b := make([]byte, n)
	if s.err == nil {
		_, s.err = io.ReadFull(s.conn, b)
	}
	return b
}

func (s *screen) skip(n int64) {
	if s.err == nil {
		_, s.err = io.CopyN(io.Discard, s.conn, n)
	}
}

func (s *screen) serve() error {
	const securityNone = 1
	s.shifts = [3]byte{16, 8, 0}
	s.send([]byte("RFB 003.008\n"))
	s.receive(12)
	s.send([]byte{1, securityNone})
	s.receive(1)
	s.send(uint32(0))
	s.receive(1)
	s.send([]uint16{screenWidth, screenHeight}, []byte{32, 24, 0, 1}, []uint16{255, 255, 255}, s.shifts, [3]byte{}, uint32(0))
	for s.err == nil {
		kind := s.receive(1)[0]
		n, known := messageBytes[kind]
		if !known {
			return fmt.Errorf("unknown message %d", kind)
		}
		switch body := s.receive(n); kind {
		case setPixelFormat:
			s.shifts = [3]byte(body[13:])
		case setEncodings:
			s.skip(4 * int64(binary.BigEndian.Uint16(body[1:])))
		case cutText:
			s.skip(int64(binary.BigEndian.Uint32(body[3:])))
		case updateRequest:
			s.requested, s.changed = true, s.changed || body[0] == 0
		case keyEvent:
			if body[0] != 0 {
				s.keys, s.changed = s.keys+1, true
			}
		}
		if s.requested && s.changed {
			s.requested, s.changed = false, false
			s.send([]uint16{0, 1, 0, 0, screenWidth, screenHeight}, uint32(0), s.pixels())
		}
	}
	return s.err
}

func (s *screen) pixels() (pixels []byte) {
	const white, barsHeight = 0b111, screenHeight / 2
	for y := range screenHeight {
		for x := range screenWidth {
			colour, pixel := 0, uint32(0) // a bit each for red, green and blue
			switch {
			case y < barsHeight:
				colour = 1 + x*6/screenWidth
			case (y-barsHeight)/square*(screenWidth/square)+x/square < s.keys && x%square > 1 && y%square > 1:
				colour = white
			}
			for i, shift := range s.shifts {
				pixel |= uint32(colour>>i&1*0xff) << shift
			}
			pixels = binary.LittleEndian.AppendUint32(pixels, pixel)
		}
	}
	return pixels
}
