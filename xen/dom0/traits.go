package dom0

import (
	"fmt"
	"strconv"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// Traits asks the hypervisor and xenstore what the domain is.
func (d *domain) Traits() (hypervisor.Traits, error) {
	info, err := d.host.xen.Info(d.number)
	if err != nil {
		return hypervisor.Traits{}, err
	}
	u := info.UUID
	t := hypervisor.Traits{
		Paravirtual: !info.HVM, Memory: info.Pages * state.PageBytes,
		UUID: fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:]),
	}
	nics, err := readNICs(d.host.store, int(d.number))
	if err != nil {
		return t, err
	}
	for _, nic := range nics {
		t.MACs = append(t.MACs, nic.mac.String())
	}
	t.Hardware, err = d.hardware()
	return t, err
}

// number reads a number of xenstore, such as that of a device; 0: it is none.
func number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0
	}
	return n
}
