package certify

import (
	"context"
	"fmt"
	"time"
)

// printLogs is shell text that prints what a machine has logged since it got its power. Why a guest has ended stands on its console, or on Xen's.
const printLogs = "cat /var/log/daemon.log /root/*.log 2>/dev/null || true; journalctl --no-pager --output short-precise --unit holdfastd 2>/dev/null || true; dmesg | tail -n 40; xl dmesg 2>/dev/null | tail -n 20; tail -v -n 200 /var/log/guest-*.log 2>/dev/null || true"

// keepLogs writes down what the machines know of the run, before they end with it. Only events outlive a loss of power.
func (r *run) keepLogs(ctx context.Context) {
	if r.opt.Logs == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, listLimit)
	defer cancel()
	for _, machine := range r.pool.Machines() {
		fmt.Fprintf(r.opt.Logs, "\n== events of %s\n", r.name(machine))
		for _, e := range r.told[machine].events {
			fmt.Fprintln(r.opt.Logs, e.Time.AsTime().Format(LogTime), e.Kind, e.Text)
		}
		if !r.reachable(machine) {
			continue
		}
		text, err := r.pool.Shell(ctx, machine, printLogs)
		if err != nil {
			text = err.Error()
		}
		fmt.Fprintf(r.opt.Logs, "\n== logs of %s\n%s\n", r.name(machine), text)
	}
}

// LogTime is how Options.Logs is told the time, in UTC as the machines have it.
const LogTime = time.TimeOnly + ".000"
