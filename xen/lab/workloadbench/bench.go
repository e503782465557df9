package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
)

const (
	guestName   = "db"
	guestMemory = 512 // MiB
	guestVolume = "/dev/mapper/guest"
	diskSectors = image.WorkloadDiskSize / 512
	shellPort   = 23
	redisPort   = 6379
	// stepLimit bounds each step that is not a measurement. The longest is the first copy of the disk.
	stepLimit = 10 * time.Minute
	warmUp    = time.Second
)

// The kinds of guest.
const pvh, hvm, emulated = "pvh", "hvm", "emulated"

var machines = []string{pvh, hvm, emulated}

// hosts are the guest's host and the second one.
var hosts = []string{"a", "b"}

// makeVolume creates the guest's volume, as LVM would.
var makeVolume = "modprobe dm-mod\n" + linear("guest", 0, diskSectors)

// linear returns shell text that maps a part of the data disk.
func linear(name string, start, sectors int) string {
	return fmt.Sprintf("dmsetup create %s --table '0 %d linear /dev/lab/data %d'\ndmsetup mknodes\n", name, sectors, start)
}

// bench is a running lab with the guest.
type bench struct {
	options
	lab         *lab.Client
	guestNumber int // of the guest in which workloads run
	// The rest is set only for a lab that this process runs.
	stop  context.CancelFunc
	ended chan struct{}
	err   error // of the lab, once it has ended
}

// attach returns the lab that another run keeps, or nil if there is none.
func attach(ctx context.Context, o options) (*bench, error) {
	c, err := lab.Default(o.labName)
	if err != nil {
		return nil, err
	}
	b := &bench{options: o, lab: lab.NewClient(c)}
	if _, err := b.lab.Status(ctx); errors.Is(err, lab.ErrNotRunning) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return b, nil
}

// start starts a lab for some columns, and warms the guest up.
func start(ctx context.Context, o options, columns []protection) (*bench, error) {
	c, err := lab.Default(o.labName)
	if err != nil {
		return nil, err
	}
	kind, build := lab.PVH, image.BuildWorkloadGuest
	if o.machine != pvh {
		kind, build = lab.HVM, image.BuildEmulatedWorkloadGuest
	}
	system, err := build(ctx, image.Options{Cache: c.Cache, Mirror: c.Mirror, Say: say})
	if err != nil {
		return nil, err
	}
	c.Hosts, c.CloneOn, c.Processors = 3, baselineHost, o.cpus
	c.Guest = &lab.Guest{
		Name: guestName, Kind: kind, Drivers: o.machine == hvm, Memory: guestMemory, Service: lab.Redis,
		Image: system, Disk: guestVolume, Setup: makeVolume,
	}
	if slices.ContainsFunc(columns, func(p protection) bool { return p.holdfast }) {
		if c.Daemon, err = os.MkdirTemp("", "holdfast-bench-"); err != nil {
			return nil, err
		}
		defer os.RemoveAll(c.Daemon) // the lab has packed it by the time it is ready
		if err := writeHostFiles(c.Daemon, o.daemon, system); err != nil {
			return nil, err
		}
		c.Witness = true
	}
	b := &bench{options: o, lab: lab.NewClient(c), ended: make(chan struct{})}
	life, stop := context.WithCancel(ctx)
	b.stop = stop
	ready := make(chan struct{})
	go func() {
		defer close(b.ended)
		b.err = lab.Supervise(life, c, say, func() { close(ready) })
	}()
	select {
	case <-ready:
	case <-b.ended:
		return nil, fmt.Errorf("starting the lab: %w", cmp.Or(b.close(), context.Cause(life)))
	}
	if err := b.separateClone(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("changing the addresses of the unprotected guest: %w", err), b.close())
	}
	var guests errgroup.Group
	for _, guest := range []*bench{b, b.baseline()} {
		guests.Go(func() error { return guest.warmUp(ctx) })
	}
	if err := guests.Wait(); err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (b *bench) warmUp(ctx context.Context) error {
	for _, w := range b.rows {
		if w.onlyFT {
			continue
		}
		if err := b.measure(ctx, w, warmUp).err; err != nil {
			return fmt.Errorf("warming up %s: %w", w, err)
		}
	}
	return nil
}

// close ends the lab if this process runs it.
func (b *bench) close() error {
	if b == nil || b.stop == nil {
		return nil
	}
	b.stop()
	b.stop = nil
	<-b.ended
	if errors.Is(b.err, context.Canceled) {
		return nil
	}
	return b.err
}

// onHost runs a script in a host's dom0, or on the witness, and returns its output.
func (b *bench) onHost(ctx context.Context, host, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	var out, errs bytes.Buffer
	code, err := b.lab.Agent(ctx, host).Exec(ctx, agent.Command{Args: []string{"sh", "-ec", script}, Dir: "/root", Out: &out, Err: &errs})
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, strings.TrimSpace(errs.String()+out.String()))
	}
	if err != nil {
		err = fmt.Errorf("host %s: %w", host, err)
	}
	return out.String(), err
}

// step is a script, and the machine that runs it.
type step struct{ host, script string }

// steps runs scripts in order, until one fails.
func (b *bench) steps(ctx context.Context, all ...step) error {
	for _, s := range all {
		if _, err := b.onHost(ctx, s.host, s.script); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) guestAddress(port int) string {
	return fmt.Sprintf("%s:%d", lab.GuestAddress(b.guestNumber), port)
}

// dial connects to a port of the guest. The connection is closed when ctx ends.
func (b *bench) dial(ctx context.Context, port int) (net.Conn, error) {
	return dialWith(ctx, b.lab, b.guestAddress(port))
}

// dialAsClient is dial for a connection that is measured.
func (b *bench) dialAsClient(ctx context.Context, port int) (net.Conn, error) {
	return dialWith(ctx, b.lab.WithKernelTCP(b.congestion), b.guestAddress(port))
}

func dialWith(ctx context.Context, client *lab.Client, address string) (net.Conn, error) {
	conn, err := client.Dial(ctx, address)
	if err == nil {
		context.AfterFunc(ctx, func() { conn.Close() })
	}
	return conn, err
}

// inGuest runs a script in the guest, and returns all that it printed.
func (b *bench) inGuest(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := b.dial(ctx, shellPort)
	if err != nil {
		return "", err
	}
	// The output leaves at the end and at once: at level ft, each packet before that would cost a checkpoint.
	const end = "exit code of the script: "
	if _, err := fmt.Fprintf(conn, "out=$(exec 2>&1 </dev/null; set -e\n%s\n); printf '%%s\\n%s%%d\\n' \"$out\" $?; exit\n", script, end); err != nil {
		return "", err
	}
	var out strings.Builder
	for r := bufio.NewReader(conn); ; {
		line, err := r.ReadString('\n')
		switch code, last := strings.CutPrefix(line, end); {
		case err != nil:
			return out.String(), fmt.Errorf("the guest's shell: %w: %s", err, out.String())
		case !last:
			out.WriteString(line)
		case code == "0\n":
			return out.String(), nil
		default:
			return out.String(), fmt.Errorf("in the guest: exit code %s: %s", strings.TrimSpace(code), strings.TrimSpace(out.String()))
		}
	}
}

// settle ends what an unfinished workload has left running, and waits until iperf3's server is free for the next client.
func (b *bench) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	_, err := b.inGuest(ctx, `pkill -KILL -x 'xz|fio' || true
while ss -Htn state established state close-wait sport 5201 | grep -q .; do sleep 0.2; done`)
	return err
}
