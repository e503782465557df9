package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
)

func screenCommand(t Terminal) *cobra.Command {
	g := guestConsole{asking: asking{Terminal: t}, console: api.Screen}
	viewer := ""
	cmd := &cobra.Command{
		Use: "screen VM", Short: "Show a VM's screen in a VNC viewer",
		Long: `Offers the screen of an HVM guest, through any member, on a Unix socket that only you can open. It prints the path,
and serves one viewer at a time until you press Ctrl-C. For a viewer on another machine, forward the socket with ssh -L.

A reboot, migration or failover ends the viewer's connection, and its next one reaches the guest again. With --viewer
that happens by itself: the viewer is started, and started again, with the path as its last argument.`,
		Example: "  holdfast screen win --viewer vncviewer",
		Args:    names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			g.vm = args[0]
			return g.screen(cmd.Context(), strings.Fields(viewer))
		},
	}
	g.flags(cmd)
	cmd.Flags().StringVar(&viewer, "viewer", "", "a VNC viewer that accepts a socket's path, such as TigerVNC's, with its options")
	return cmd
}

func (g *guestConsole) screen(ctx context.Context, viewer []string) error {
	if len(viewer) > 0 {
		if _, err := exec.LookPath(viewer[0]); err != nil {
			return fmt.Errorf("--viewer: %w", err)
		}
	}
	folder, err := os.MkdirTemp("", "holdfast-screen-")
	if err != nil {
		return fmt.Errorf("create a folder for the socket: %w", err)
	}
	defer os.RemoveAll(folder)
	path := filepath.Join(folder, "vnc")
	if len(viewer) > 0 {
		return g.runViewer(ctx, path, viewer)
	}

	stream, err := g.open(ctx) // so that a mistake shows before any viewer connects
	if err != nil {
		return err
	}
	_ = stream.Close()
	listener, err := listenUntil(ctx, path)
	if err != nil {
		return err
	}
	defer listener.Close()
	fmt.Fprintf(g.Out, "Connect a viewer, as in: vncviewer %s\n", path)
	for {
		conn, err := listener.Accept()
		if err != nil {
			return g.failed(ctx, err)
		}
		if stream, err = g.open(ctx); err == nil {
			g.show(conn, stream)
		}
		if _ = conn.Close(); err != nil {
			return err
		}
	}
}

func listenUntil(ctx context.Context, path string) (net.Listener, error) {
	listener, err := net.Listen("unix", path)
	if err == nil {
		context.AfterFunc(ctx, func() { _ = listener.Close() })
	}
	return listener, err
}

// show joins a viewer and a screen until one of them ends, and reports whether that was the screen. It closes only the screen.
func (g *guestConsole) show(viewer net.Conn, screen *api.GuestStream) (lost bool) {
	defer screen.Close()
	ended := make(chan bool, 2)
	pass := func(to io.Writer, from io.Reader, toScreen bool) {
		w := &firstFailure{w: to}
		_, _ = io.Copy(w, from)
		ended <- (w.err != nil) == toScreen
	}
	go pass(screen, viewer, true)
	go pass(viewer, screen, false)
	if lost = <-ended; lost {
		g.say("Disconnected from %s.", screen.Host)
	}
	return lost
}

// runViewer starts a viewer whenever the screen is there, until the user closes it.
func (g *guestConsole) runViewer(ctx context.Context, path string, viewer []string) error {
	for {
		stream, err := g.open(ctx)
		if err != nil {
			return err
		}
		lost, err := g.runViewerOnce(ctx, path, viewer, stream)
		if !lost && ctx.Err() == nil {
			return err
		}
		if err := g.pause(ctx); err != nil {
			return err
		}
	}
}

func (g *guestConsole) runViewerOnce(ctx context.Context, path string, viewer []string, stream *api.GuestStream) (lost bool, err error) {
	defer stream.Close()
	running, end := context.WithCancel(ctx)
	defer end()
	listener, err := listenUntil(running, path)
	if err != nil {
		return false, err
	}
	defer listener.Close()
	program := exec.CommandContext(running, viewer[0], append(viewer[1:len(viewer):len(viewer)], path)...)
	program.Stderr = os.Stderr
	exited := make(chan error, 1)
	go func() {
		defer end()
		exited <- program.Run()
	}()
	conn, err := listener.Accept()
	if err != nil {
		end()
		return false, &Exit{exitRefused, errors.Join(fmt.Errorf("%s has ended without connecting to %s", viewer[0], path), <-exited).Error()}
	}
	defer conn.Close() // after the viewer has ended, or it would show an error
	if lost = g.show(conn, stream); lost {
		end()
	}
	<-exited
	return lost, nil
}
