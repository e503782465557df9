package volume

import "holdfast/xen/hypervisor"

// Disk is one of a guest's mirrored disks on this host.
type Disk = hypervisor.ServedDisk
