// Command holdfast-try runs a simulated pool and serves its console on loopback, until it is interrupted. "make try" builds and starts it.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"holdfast/xen/testbed/try"
)

// startLimit is far more than a start takes, even with 200 VMs on a slow machine.
const startLimit = 5 * time.Minute

func main() {
	var options try.Options
	flag.IntVar(&options.Port, "port", 9471, "the console's `port` on 127.0.0.1; if it is in use, any free one is taken")
	flag.IntVar(&options.VMs, "vms", 0, fmt.Sprintf("add small guests until the pool has this `number` of VMs, up to %d", try.MaxVMs))
	tool := flag.String("holdfast", "holdfast", "the `path` of the command-line tool, for the examples and for imports")
	verbose := flag.Bool("verbose", false, "print the daemons' logs")
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "holdfast-try: unexpected argument %q\n", flag.Arg(0))
		os.Exit(2)
	}
	options.CommandProgram = *tool
	if *verbose {
		options.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	ctx, stop := untilStopped()
	defer stop()
	if err := run(ctx, options, *tool, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "holdfast-try:", err)
		os.Exit(1)
	}
}

// untilStopped returns a context that ends when the user stops the program.
func untilStopped() (context.Context, context.CancelFunc) {
	// Any client that hangs up causes SIGPIPE. So does a closed standard output, which would end the program without removing its files.
	signal.Ignore(syscall.SIGPIPE)
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
}

func run(ctx context.Context, options try.Options, tool string, in io.Reader, out io.Writer) error {
	fmt.Fprintln(out, "Starting a SIMULATED pool: real daemons, with VMs in memory in place of Xen...")
	startCtx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	pool, err := try.Start(startCtx, options)
	if err != nil && ctx.Err() != nil {
		return nil // interrupted
	}
	if err != nil {
		return err
	}
	link, err := pool.Link(ctx)
	if err != nil {
		return errors.Join(err, pool.Close())
	}
	fmt.Fprintf(out, instructions, link, tool, pool.Member("w").Socket())
	for enter := lines(ctx, in); ; {
		select {
		case <-ctx.Done():
			fmt.Fprintln(out, "\nRemoving the simulated pool.")
			return pool.Close()
		case <-enter:
			if link, err := pool.Link(ctx); err != nil {
				fmt.Fprintln(out, "There is no new link:", err)
			} else {
				fmt.Fprintf(out, "    %s\n", link)
			}
		}
	}
}

const instructions = `
Open the console. The link works once; press Enter for a new one.

    %[1]s

Cut the power of host a there, and watch db resume on b. Then power a on, and watch the repair.
The command line works too. Each member has a socket: a, b, c (the recovery site) and w (the witness).

    %[2]s status --socket %[3]s
    %[2]s drill a --socket %[3]s

Ctrl-C ends the pool and removes its files.
`

// lines signals each line of the input. The end of the input is no signal, so the program also runs without a terminal.
func lines(ctx context.Context, in io.Reader) <-chan struct{} {
	enter := make(chan struct{})
	go func() {
		for scanner := bufio.NewScanner(in); scanner.Scan(); {
			select {
			case enter <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return enter
}
