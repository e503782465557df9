package certify

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Holdings are what a pool's hosts have in use, both together: a guest that moved leaves its place to the other one.
type Holdings struct {
	Domains     int `json:"domains"`
	Devices     int `json:"network_devices"`
	Descriptors int `json:"daemon_descriptors"`
	DaemonKB    int `json:"daemon_kb"` // resident memory
	FreeMB      int `json:"xen_free_mb"`
}

func (h *Holdings) String() string {
	return fmt.Sprintf("%d domains, %d network devices, %d descriptors and %d MB of the daemons, %d MB free in Xen",
		h.Domains, h.Devices, h.Descriptors, h.DaemonKB>>10, h.FreeMB)
}

// countHoldings is shell text that prints the fields of Holdings after the first, in their order. Hosts have their hands full: it starts one program.
const countHoldings = processes + `
count() { echo $#; }
descriptors=0 memory=0
for p in $(processes '%s'); do
	descriptors=$((descriptors + $(count /proc/$p/fd/*)))
	while read name value unit; do
		if [ "$name" = VmRSS: ]; then memory=$((memory + value)); fi
	done </proc/$p/status
done
while read name colon value; do if [ "$name" = free_memory ]; then free=$value; fi; done < <(xl info)
GLOBIGNORE="/sys/class/net/ifb[01]:/sys/class/net/holdfast-wg" # these come with a host's first guest, or with an upgrade
echo $(count /sys/class/net/*) $descriptors $memory $free
`

// holdings asks both hosts.
func holdings(ctx context.Context, p *Pool, daemon string) (*Holdings, error) {
	hosts := p.Hosts()
	found, failures := make([]Holdings, len(hosts)), make([]error, len(hosts))
	var wait sync.WaitGroup
	for i, host := range hosts {
		wait.Go(func() { failures[i] = found[i].count(ctx, p, host, daemon) })
	}
	wait.Wait()
	sum := &Holdings{}
	for _, h := range found {
		sum.Domains += h.Domains
		sum.Devices += h.Devices
		sum.Descriptors += h.Descriptors
		sum.DaemonKB += h.DaemonKB
		sum.FreeMB += h.FreeMB
	}
	return sum, errors.Join(failures...)
}

// count asks one host.
func (h *Holdings) count(ctx context.Context, p *Pool, host, daemon string) error {
	domains, err := p.Lab.Host(ctx, host).Domains(ctx)
	if err != nil {
		return err
	}
	said, err := p.Shell(ctx, host, fmt.Sprintf(countHoldings, daemon))
	if err != nil {
		return err
	}
	h.Domains = 1 + len(domains) // and its own
	if _, err := fmt.Sscan(said, &h.Devices, &h.Descriptors, &h.DaemonKB, &h.FreeMB); err != nil {
		return fmt.Errorf("what host %s has in use: %q: %w", host, said, err)
	}
	return nil
}

// takeStock counts what the hosts have in use while the VM is redundant: when the script's clock begins, and after its faults.
func (r *run) takeStock(ctx context.Context, into **Holdings) {
	if !r.driver.Members() {
		return
	}
	h, err := holdings(ctx, r.pool, r.driver.Daemon())
	if err != nil {
		r.note("%v", err)
		return
	}
	*into = h
	r.note("in use on both hosts: %s", h)
	if h := r.stock; r.left != nil && h != nil && (r.left.Domains > h.Domains || r.left.Devices > h.Devices) {
		r.fail("R9", "what the pool made for the VM stayed behind: %s; before the faults: %s", r.left, h)
	}
}
