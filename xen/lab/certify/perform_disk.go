package certify

import (
	"context"
	"errors"
	"time"

	"holdfast/faults"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/disk"
)

// disk does a fault of one of a member's disks, and returns what ends it; nil: the lab does.
func (r *run) disk(ctx context.Context, f faults.Fault, host string) (end func(context.Context) error, err error) {
	switch {
	case !r.script.OnSystemDisk(&f):
		f.VM = "vm" // whatever it is called: one name stands for another disk
	case f.Kind == faults.DiskFull && r.reachable(host):
		return func(ctx context.Context) error { return r.makeRoom(ctx, host) }, r.fill(ctx, host)
	case f.Kind == faults.DiskHeal:
		return nil, errors.Join(r.device(ctx, f, host), r.makeRoom(ctx, host))
	}
	return nil, r.device(ctx, f, host)
}

// device has the lab do a fault below the machine, with times stretched as all times of the script.
func (r *run) device(ctx context.Context, f faults.Fault, host string) error {
	f.Member, f.For = faults.Named(host), r.pool.Real(f.For)
	f.Amount = r.pool.Real(f.Amount)
	f.Timeouts = f.Timeouts * r.pool.diskTimeout() / int(disk.Timeout/time.Second)
	_, err := r.pool.Lab.Fault(ctx, f.String())
	return err
}

// filler keeps a member's system disk full while it runs.
const filler = "/init fill " + agent.StatePlace

// fill leaves no room in the file system of a member's own disk, and returns when that is so. A device without room would fail every write
// instead, as with disk-error, and the kernel would give the file system up.
func (r *run) fill(ctx context.Context, host string) error {
	r.hosts[host].empty = r.onThisBoot(host, func(ctx context.Context) error {
		_, err := r.pool.Shell(ctx, host, signalAll("KILL", "^"+filler))
		return err
	})
	_, err := r.pool.Shell(ctx, host, inBackground("fill", filler)+"\nuntil [ $(stat -f -c %a "+agent.StatePlace+") = 0 ]; do kill -0 $!; sleep 0.1; done")
	return err
}

// makeRoom ends that, if it was done.
func (r *run) makeRoom(ctx context.Context, host string) error {
	empty := r.hosts[host].empty
	if r.hosts[host].empty = nil; empty == nil {
		return nil
	}
	return empty(ctx)
}
