package dom0

import "holdfast/xen/internal/vm/guestnet"

// The interface is optional, so nothing else would notice that a card has lost it.
var _ guestnet.BPDUFilter = (*card)(nil)
