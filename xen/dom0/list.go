package dom0

import (
	"strings"
)

// Domains implements hypervisor.Lister.
func (h *Dom0) Domains() ([]string, error) { return listDomains(h.store) }

func listDomains(store nodeStore) (names []string, err error) {
	const domains = "/local/domain"
	r := nodeReader{store: store}
	for _, id := range r.list(domains) {
		folder := domains + "/" + id
		name := r.read(folder + "/name") // missing while the domain is being created or destroyed
		if id == "0" || name == "" {
			continue
		}
		// libxl names a stub domain after its guest, and points its node "target" there.
		if strings.HasSuffix(name, "-dm") && r.read(folder+"/target") != "" {
			continue
		}
		names = append(names, name)
	}
	return names, r.err
}
