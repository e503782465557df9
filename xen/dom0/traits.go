package dom0

import (
	"fmt"
	"slices"
	"strconv"

	"holdfast/xen/hypervisor"
	"holdfast/xen/state"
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
	cards := fmt.Sprintf("/local/domain/%d/device/vif", d.number)
	numbers, err := d.host.store.List(cards)
	if err != nil {
		return t, err
	}
	slices.SortFunc(numbers, func(a, b string) int { return number(a) - number(b) })
	for _, n := range numbers {
		mac, err := d.host.store.Read(cards + "/" + n + "/mac")
		if err != nil {
			return t, err
		}
		t.MACs = append(t.MACs, mac)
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
