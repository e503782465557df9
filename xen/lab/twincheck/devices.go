package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"syscall"
	"time"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/qmp"
	"holdfast/xen/dom0/xenstore"
)

// What a VNC client sends (RFC 6143): its part of the handshake, and the key "a" going down and up.
const (
	vncHandshake = "RFB 003.008\n\x01\x01"
	vncKey       = "\x04\x01\x00\x00\x00\x00\x00a" + "\x04\x00\x00\x00\x00\x00\x00a"
)

// beginTyping types on a guest's screen and serial console, in the daemon's way, until the program ends.
func beginTyping(store *xenstore.Store, d hypercall.Domain, interval time.Duration) error {
	screen, err := devicemodel.OpenScreen(context.Background(), d)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(screen, vncHandshake); err != nil {
		return err
	}
	serial, err := openSerialPort(store, d, 0)
	if err != nil {
		return err
	}
	go keepTyping(screen, vncKey, interval)
	go keepTyping(serial, "a", interval)
	return nil
}

// beginAgentRequests is beginTyping for the port of the guest agent.
func beginAgentRequests(store *xenstore.Store, d hypercall.Domain, interval time.Duration) error {
	port, err := openSerialPort(store, d, 1)
	if err == nil {
		go keepTyping(port, `{"execute":"guest-ping"}`+"\n", interval)
	}
	return err
}

func openSerialPort(store *xenstore.Store, d hypercall.Domain, number int) (io.ReadWriter, error) {
	path, err := store.Read(fmt.Sprintf("/local/domain/%d/serial/%d/tty", d, number))
	if err != nil {
		return nil, err
	}
	port, err := os.OpenFile(path, os.O_RDWR|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err != nil {
		return nil, err
	}
	return devicemodel.BetweenCheckpoints(d, port), nil
}

// keepTyping waits for interval on average, so that keys meet every phase of a checkpoint.
func keepTyping(device io.ReadWriter, key string, interval time.Duration) {
	go func() { _, _ = io.Copy(io.Discard, device) }() // until the program ends
	for {
		time.Sleep(rand.N(2 * interval))
		if _, err := io.WriteString(device, key); err != nil {
			log.Fatalf("typing: %v", err)
		}
	}
}

// compareDevices has QEMU save its state anew, through another socket. It must be the checkpoint's, which a twin would load.
func (c *check) compareDevices(ctx context.Context, taken []byte) error {
	const file = "/tmp/twincheck-devices"
	client, err := qmp.Dial(ctx, fmt.Sprintf("/var/run/xen/qmp-libxl-%d", c.from))
	if err != nil {
		return err
	}
	err = client.Do(ctx, "xen-save-devices-state", map[string]any{"filename": file, "live": false}, nil)
	if err := errors.Join(err, client.Close()); err != nil {
		return err
	}
	present, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	taken, present = withoutClocks(taken), withoutClocks(present)
	log.Printf("the devices have %d bytes of state", len(present))
	if !bytes.Equal(taken, present) {
		c.differs("the devices have changed since the checkpoint:\n%q\n%q", taken, present)
	}
	return os.Remove(file)
}

// withoutClocks blanks QEMU's clocks in a state. It has no section footers under Xen, so these are the sizes of vmstate_timers and vmstate_rtc.
// The guest's real-time clock is Xen's, which leaves only the CMOS memory behind the clock's registers to QEMU.
func withoutClocks(state []byte) []byte {
	const (
		headerBytes, timerBytes = 8, 24
		rtcRegisters, cmosEnd   = 14, 129
		rtcBytes                = 245
	)
	state = bytes.Clone(state)
	if _, rest, found := bytes.Cut(state, []byte("\x05timer")); found {
		clear(rest[headerBytes:][:timerBytes])
	}
	if _, rest, found := bytes.Cut(state, []byte("\x0bmc146818rtc")); found {
		rtc := rest[headerBytes:][:rtcBytes]
		clear(rtc[:rtcRegisters])
		clear(rtc[cmosEnd:])
	}
	return state
}
