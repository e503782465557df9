package certify

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/scenarios/script"
	"holdfast/xen/qualify/workload"
)

// prepare brings everything to where the script's clock starts: the VM is redundant, and its clients are served.
func (r *run) prepare(ctx context.Context) (err error) {
	if l := r.opt.inherits; l != nil {
		err = r.inherit(ctx, l)
	} else {
		err = r.setUp(ctx)
	}
	if err != nil {
		return err
	}
	if !r.opt.Brief {
		r.takeStock(ctx, &r.stock)
	}
	r.background, r.stop = context.WithCancel(ctx)
	r.observer = newObserver(r.pool, r.reachable)
	if r.opt.look > 0 {
		r.observer.look, r.observer.list = r.opt.look, r.opt.list
	}
	if err := r.startClients(r.background); err != nil {
		r.end()
		return err
	}
	r.wait.Go(func() { r.observer.watch(r.background) })
	r.wait.Go(func() { r.watchPeak(r.background) })
	if !r.opt.Brief && !r.opt.bequeaths {
		if r.loaded, err = calibrate(ctx, r.pool); err != nil {
			r.end()
			return err
		}
		r.note("with the VM protected and its clients at work: %s", r.loaded.measured())
	}
	if r.driver.Checkpoints() && r.pool.Level == script.LevelFT { // not earlier: the calibration is work as well, and makes them longer
		r.pauses = startPauses(r.background, r.pool, &r.wait)
	}
	r.hear(ctx)
	return nil
}

// setUp measures a new lab, and has its guest protected.
func (r *run) setUp(ctx context.Context) error {
	most := mostMeasured
	if r.opt.Brief || r.opt.Pace != 0 {
		most = mostInAHurry
	}
	calm, err := Calibrate(ctx, r.pool, most)
	if err != nil {
		return err
	}
	r.setPace(calm)
	for _, name := range r.pool.Hosts() {
		if err := r.putConfig(ctx, name); err != nil {
			return err
		}
	}
	r.step(StepReady)
	r.opt.Say("driver %s protects the VM", r.driver.Name())
	r.step(StepProtect)
	if err := r.protect(ctx); err != nil {
		return fmt.Errorf("driver %s did not protect the VM: %w", r.driver.Name(), err)
	}
	return nil
}

// setPace sets the script's clock for hosts of that speed.
func (r *run) setPace(calm Calibration) {
	r.calm, r.pool.Factor = calm, cmp.Or(r.opt.Pace, calm.Factor)
	r.note("1 s of the script takes %.1f s here (%s)", r.pool.Factor, calm.measured())
}

// protect has the driver protect the VM, and waits until it does.
func (r *run) protect(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, protectLimit, fmt.Errorf("not within %v", protectLimit))
	defer cancel()
	return r.driver.Protect(ctx, r.pool)
}

// putConfig has the guest's configuration on a host, as an administrator would.
func (r *run) putConfig(ctx context.Context, name string) error {
	return r.pool.Put(ctx, name, r.pool.Guest.ConfigFile(), r.pool.Guest.Config())
}

// startClients starts the clients that the script asks for, and returns when every key was written.
func (r *run) startClients(ctx context.Context) error {
	c := r.script.Clients[0]
	limit := min(max(r.pool.Real(timeout), leastTimeout), mostTimeout)
	service, err := workload.Named(string(r.pool.Guest.Service))
	if err != nil {
		return err
	}
	var balances []int64
	if l := r.opt.inherits; l != nil {
		balances = l.balances
	}
	r.clients, err = workload.Start(ctx, service, dialGuest(r.pool), workload.Load{
		Object: r.script.VMs[0].Name, Clients: c.Count, Keys: c.Keys, Bank: r.script.VMs[0].Service == script.ServiceBank, Rate: float64(c.Rate) / r.pool.Factor,
		Timeout: limit, Connect: limit, Retry: r.pool.Real(retry), First: serveLimit, Seed: r.opt.Seed, Balances: balances,
	})
	return err
}
