package dom0

import "holdfast/xen/vm/guestnet"

// The interface is optional, so nothing else would notice that a NIC has lost it.
var _ guestnet.BPDUFilter = (*nicHandle)(nil)
