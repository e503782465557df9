package dom0

import (
	"errors"
	"fmt"
	"strconv"

	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// DiskProperties reads what the block backends published when the guest connected. The device below may have changed its cache mode since.
func (d *domain) DiskProperties() (map[string]hypervisor.DiskProperties, error) {
	return publishedProperties(d.host.store, int(d.number))
}

// storeReader is the part of xenstore that eachBackend needs.
type storeReader interface {
	List(path string) ([]string, error)
	Read(path string) (string, error)
}

// eachBackend visits dom0's backend nodes of a domain's disks, which a guest cannot write. Their keys are those of
// xen/include/public/io/blkif.h, and one that is missing reads as "".
func eachBackend(store storeReader, domain int, visit func(read func(key string) string)) error {
	for _, kind := range []string{"vbd", "qdisk"} {
		folder := fmt.Sprintf("/local/domain/0/backend/%s/%d", kind, domain)
		devices, err := store.List(folder)
		for _, device := range devices {
			visit(func(key string) string {
				value, failure := store.Read(folder + "/" + device + "/" + key)
				if !errors.Is(failure, xenstore.ErrMissing) {
					err = errors.Join(err, failure)
				}
				return value
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func publishedProperties(store storeReader, domain int) (map[string]hypervisor.DiskProperties, error) {
	all := map[string]hypervisor.DiskProperties{}
	err := eachBackend(store, domain, func(read func(string) string) {
		if size, _ := strconv.Atoi(read("sector-size")); size > 0 { // it is missing until the guest connects
			all[read("dev")] = hypervisor.DiskProperties{
				SectorSize:   size,
				WriteThrough: read("feature-flush-cache") != "1" && read("feature-barrier") != "1",
				Discard:      read("feature-discard") == "1",
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}
