package daemontest

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/memory"
)

// Counts are what a process of StartServers has done since it started.
type Counts struct {
	Syncs    int64 // of the devices and files of its copies
	LogSyncs int64 // those of write-intent logs among them
	Requests int64 // writes, flushes and barriers that the other host has to answer
	Acks     int64 // barriers and checkpoints that it has acknowledged

	Extents, Parts int64 // that it has read for resyncs: whole extents, and some blocks of one
	Copied         int64 // the same that it has written, and said so
}

// Counts returns the member's.
func (m *Member) Counts() (c Counts) {
	_, err := fmt.Sscan(m.query("counts"), &c.Syncs, &c.LogSyncs, &c.Requests, &c.Extents, &c.Parts, &c.Copied, &c.Acks)
	require.NoError(m.t, err)
	return c
}

// AskGuest sends a request to a guest in the member's process, and waits for the reply.
func (m *Member) AskGuest(name string) { require.Equal(m.t, "<nil>", m.query("ask "+name)) }

func (m *Member) query(text string) string {
	_, err := fmt.Fprintln(m.process.input, text)
	require.NoError(m.t, err)
	answer, err := m.process.output.ReadString('\n')
	require.NoError(m.t, err)
	return strings.TrimSpace(answer)
}

// meter is the process's end of that. It is also the device.Opener that counts and delays syncs.
type meter struct {
	lag                       time.Duration
	network                   memory.Network
	syncs, logSyncs, requests atomic.Int64
	extents, parts, copied    atomic.Int64
	acks                      atomic.Int64
}

// answer prints the answer to a query, and reports whether the line is one.
func (m *meter) answer(ctx context.Context, line string) bool {
	switch verb, guest, _ := strings.Cut(line, " "); verb {
	case "counts":
		fmt.Println(m.syncs.Load(), m.logSyncs.Load(), m.requests.Load(), m.extents.Load(), m.parts.Load(), m.copied.Load(), m.acks.Load())
	case "ask":
		_, err := m.network.Count(ctx, guest)
		fmt.Println(err)
	default:
		return false
	}
	return true
}

func (m *meter) countEffect(e *model.Effect) {
	switch kind := e.Message.Kind; {
	case kind == model.MsgWrite || kind == model.MsgFlush || kind == model.MsgBarrier:
		m.requests.Add(1)
	case kind == model.MsgAck:
		m.acks.Add(1)
	case kind == model.MsgCopied:
		m.copied.Add(1)
	case e.Kind == model.EffectExtentRead && len(e.Data) == 0:
		m.extents.Add(1)
	case e.Kind == model.EffectExtentRead:
		m.parts.Add(1)
	}
}

func (m *meter) Open(path string, size int64) (device.Device, error) {
	return m.wrap(device.System.Open, path, size)
}

func (m *meter) Create(path string, size int64) (device.Device, error) {
	return m.wrap(device.System.Create, path, size)
}

func (m *meter) CanClone(path, folder string) bool {
	return device.CanClone(device.System, path, folder)
}

func (m *meter) wrap(open func(string, int64) (device.Device, error), path string, size int64) (device.Device, error) {
	d, err := open(path, size)
	if err != nil {
		return nil, err
	}
	return meteredDevice{d.(systemDevice), m, strings.HasPrefix(filepath.Base(path), "marks")}, nil
}

// systemDevice has the optional methods of a device of device.System.
type systemDevice interface {
	device.Device
	Evict(at, size int64)
	Discard(at, size int64) error
	NextData(at int64) int64
	Progress() device.Progress
}

type meteredDevice struct {
	systemDevice
	meter *meter
	isLog bool
}

func (d meteredDevice) CloneFrom(from device.Device, toAt, fromAt, size int64) error {
	if metered, is := from.(meteredDevice); is {
		from = metered.systemDevice
	}
	return device.Clone(d.systemDevice, from, toAt, fromAt, size)
}

func (d meteredDevice) Sync() error {
	if d.meter.syncs.Add(1); d.isLog {
		d.meter.logSyncs.Add(1)
	}
	left := unix.NsecToTimespec(int64(d.meter.lag))
	for d.meter.lag > 0 && unix.Nanosleep(&left, &left) == unix.EINTR { // in the kernel, as it would wait for a disk
	}
	return d.systemDevice.Sync()
}
