package certify

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/xen/lab"
)

// metricsPort is where the daemons answer monitoring, on the management network.
const metricsPort = 9472

func metricsHost(machine string) string { return lab.Address("mgmt", lab.Number(machine)) }

// metrics are what Prometheus gets of a daemon.
type metrics string

// scrape returns them; none if the daemon does not answer.
func scrape(ctx context.Context, p *Pool, machine string) metrics {
	text, _ := p.Shell(ctx, machine, fmt.Sprintf(`exec 3<>/dev/tcp/%s/%d; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; exec cat <&3`, metricsHost(machine), metricsPort))
	return metrics(text)
}

// value returns that of the first metric with a name and these labels.
func (m metrics) value(name string, labels ...string) (value float64, there bool) {
	for line := range strings.Lines(string(m)) {
		series, number, _ := strings.Cut(strings.TrimSpace(line), "} ")
		if strings.HasPrefix(series, name+"{") && !slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(series, l) }) {
			value, err := strconv.ParseFloat(number, 64)
			return value, err == nil
		}
	}
	return 0, false
}

// Repairs asks the machine that has least to do.
func (*holdfast) Repairs(ctx context.Context, p *Pool) bool {
	machines := p.Machines()
	redundant, there := scrape(ctx, p, machines[len(machines)-1]).value("holdfast_vm_redundant")
	return there && redundant == 0
}

// Stop is what the stop of a guest for a checkpoint consists of, each part at its median.
type Stop struct {
	QuietNS  int64 `json:"quiet_ns"`  // the guest quiets its devices, and still runs
	CopyNS   int64 `json:"copy_ns"`   // its state is copied
	ResumeNS int64 `json:"resume_ns"` // it is let go on
}

func (*holdfast) Stop(ctx context.Context, p *Pool, host string) *Stop {
	return scrape(ctx, p, host).stop()
}

func (m metrics) stop() *Stop {
	var s Stop
	for part, into := range map[string]*int64{"quiet": &s.QuietNS, "copy": &s.CopyNS, "resume": &s.ResumeNS} {
		seconds, there := m.value("holdfast_vm_checkpoint_seconds", `part="`+part+`"`, `quantile="0.5"`)
		if !there {
			return nil
		}
		*into = int64(seconds * float64(time.Second))
	}
	return &s
}
