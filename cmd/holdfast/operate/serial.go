package operate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"holdfast/cmd/holdfast/internal/terminal"
	"holdfast/xen/api"
)

const (
	// leaveKey is Ctrl-], as in xl console.
	leaveKey = 0x1d
	// reconnectDelay is the pause before each further attempt to open a guest console.
	reconnectDelay = time.Second
)

// guestConsole is what the commands screen and serial share.
type guestConsole struct {
	asking
	console api.GuestConsole
	vm      string
	opened  bool // once
}

func (g *guestConsole) flags(cmd *cobra.Command) {
	g.asking.flags(cmd)
	_ = cmd.Flags().MarkHidden("json") // there is no answer to print
}

// say prints a line, also on a terminal in raw mode.
func (g *guestConsole) say(format string, args ...any) {
	end := "\n"
	if g.Watched {
		end = "\r\n"
	}
	fmt.Fprint(g.Err, fmt.Sprintf(format, args...)+end)
}

// open waits for as long as the guest does not run. Once it has had the console, it also waits for a member that does not answer.
func (g *guestConsole) open(ctx context.Context) (*api.GuestStream, error) {
	client, said := g.client().(api.GuestConsoleClient), ""
	for {
		stream, err := client.OpenGuestConsole(ctx, g.vm, g.console)
		if err == nil {
			g.say("Connected to the %s of %s on %s.", g.console.Name(), g.vm, stream.Host)
			g.opened = true
			return stream, nil
		}
		failure := g.failed(ctx, err)
		if exit, _ := errors.AsType[*Exit](failure); exit.Code != exitNoAnswer || !g.opened && !connect.IsWireError(err) {
			return nil, failure
		}
		if text := failure.Error(); text != said {
			said = text
			g.say("Waiting: %s", text)
		}
		if err := g.pause(ctx); err != nil {
			return nil, err
		}
	}
}

func (g *guestConsole) pause(ctx context.Context) error {
	select {
	case <-time.After(reconnectDelay):
		return nil
	case <-ctx.Done():
		return g.failed(ctx, ctx.Err())
	}
}

func serialCommand(t Terminal) *cobra.Command {
	g := guestConsole{asking: asking{Terminal: t}, console: api.Serial}
	cmd := &cobra.Command{
		Use: "serial VM", Short: "Connect this terminal to a VM's serial console",
		Long: `Connects this terminal to the first serial port of an HVM guest, or to the console of another guest, through any
member. It waits while the VM is off, and reconnects after a reboot, migration or failover. What you type meanwhile
is dropped. Ctrl-] leaves it. As with ssh, the guest's output controls your terminal.`,
		Example: "  holdfast serial db\n  holdfast serial db </dev/null >db.log",
		Args:    names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			g.vm = args[0]
			return g.serial(cmd.Context())
		},
	}
	g.flags(cmd)
	return cmd
}

func (g *guestConsole) serial(interruptible context.Context) error {
	ctx, leave := context.WithCancel(interruptible)
	defer leave()
	stream, err := g.open(ctx)
	if err != nil {
		return err
	}
	if in, is := g.In.(*os.File); is && term.IsTerminal(int(in.Fd())) {
		g.say("Press Ctrl-] to leave.")
		before, err := term.MakeRaw(int(in.Fd()))
		if err != nil {
			return fmt.Errorf("put the terminal into raw mode: %w", err)
		}
		defer func() { _ = term.Restore(int(in.Fd()), before) }() // or the terminal is gone
	}
	var current atomic.Pointer[api.GuestStream]
	current.Store(stream)
	go sendKeys(g.In, &current, leave)

	out := &firstFailure{w: terminal.Raw(g.Out)}
	for err == nil {
		_, _ = io.Copy(out, stream) // until the guest ends or moves
		_ = stream.Close()
		if out.err != nil {
			return &Exit{exitRefused, "cannot write the guest's output: " + out.err.Error()}
		}
		if g.say(""); ctx.Err() == nil {
			g.say("Disconnected from %s.", stream.Host)
		}
		if err = g.pause(ctx); err == nil {
			stream, err = g.open(ctx)
			current.Store(stream)
		}
	}
	if ctx.Err() != nil && interruptible.Err() == nil {
		return nil
	}
	return err
}

// sendKeys sends what is typed to the current stream, until the input ends or has the key that leaves.
func sendKeys(in io.Reader, current *atomic.Pointer[api.GuestStream], leave func()) {
	for buffer := make([]byte, 4096); ; {
		n, err := in.Read(buffer)
		keys, _, leaves := bytes.Cut(buffer[:n], []byte{leaveKey})
		if stream := current.Load(); stream != nil && len(keys) > 0 {
			_, _ = stream.Write(keys) // keys are not kept for a guest that may show something else by then
		}
		if leaves {
			leave()
		}
		if leaves || err != nil {
			return
		}
	}
}

// firstFailure is a Writer that remembers its error, so that the end of a copy can be blamed on one side.
type firstFailure struct {
	w   io.Writer
	err error
}

func (f *firstFailure) Write(b []byte) (n int, _ error) {
	if f.err == nil {
		n, f.err = f.w.Write(b)
	}
	return n, f.err
}
