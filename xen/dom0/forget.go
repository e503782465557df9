package dom0

import (
	"errors"
	"strings"

	"holdfast/xen/dom0/xenstore"
)

// forget drops what is remembered of a domain that was destroyed, unless another one has its name by now. Otherwise the next daemon would take a guest that
// somebody starts under that name with xl for its own.
func (h *Dom0) forget(name string) error {
	if _, found, err := h.tools.Find(name); found || err != nil {
		return err
	}
	numbers, err := h.store.List(memories)
	if err != nil {
		return err
	}
	for _, number := range numbers {
		key := memories + "/" + number
		text, err := h.store.Read(key)
		if fields := strings.SplitN(text, " ", 3); len(fields) == 3 && fields[2] == name {
			err = h.store.Remove(key)
		}
		if err != nil && !errors.Is(err, xenstore.ErrMissing) {
			return err
		}
	}
	return nil
}
