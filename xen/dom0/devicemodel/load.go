package devicemodel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"
	"time"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/qmp"
)

// Waiting are the options with which QEMU waits for a state.
func Waiting() []string { return []string{"-incoming", "defer"} }

// errState is returned when QEMU is well and waits for no state.
var errState = errors.New("it was not started to wait for a state")

// look is how often a QEMU that is being started is tried.
const look = 10 * time.Millisecond

// Await returns when a domain's device model, which was started to wait for a state, has made all its devices.
func Await(ctx context.Context, d hypercall.Domain) error { return await(ctx, d, keptSocket) }

func await(ctx context.Context, d hypercall.Domain, socket string) error {
	ticks := time.NewTicker(look)
	defer ticks.Stop()
	for {
		client, err := qmp.Dial(ctx, fmt.Sprintf(socket, d))
		if err == nil {
			var status struct{ Status string }
			err = client.Do(ctx, "query-status", nil, &status) // it answers when everything is made
			if err = errors.Join(err, client.Close()); err == nil && status.Status != "inmigrate" {
				err = fmt.Errorf("%w, but is %q", errState, status.Status)
			}
			return wrap(d, "start", err)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ECONNREFUSED) {
			return failed(d, "start", err)
		}
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return failed(d, "start", context.Cause(ctx))
		}
	}
}

func wrap(d hypercall.Domain, what string, err error) error {
	if err == nil {
		return nil
	}
	return failed(d, what, err)
}

// Load gives a device model that waits for it the state that Save returned, and returns when its devices run.
func (m *Model) Load(state []byte) error {
	pipe, err := qmp.Feed(io.NopCloser(bytes.NewReader(state)))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()
	if err := m.client.SendPipe(ctx, "state", pipe); err != nil {
		return failed(m.domain, "load its state", err)
	}
	if err := m.do("load its state", "migrate-incoming", map[string]string{"uri": "fd:state"}, nil); err != nil {
		return err
	}
	for {
		select {
		case e, open := <-m.client.Events():
			if !open {
				return failed(m.domain, "load its state", fmt.Errorf("%w: it exits when it cannot load a state", qmp.ErrClosed))
			}
			if e.Name == "RESUME" {
				return nil
			}
		case <-ctx.Done():
			return failed(m.domain, "load its state", context.Cause(ctx))
		}
	}
}
