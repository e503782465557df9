package volume

import (
	"context"
	"fmt"
	"slices"

	"holdfast/xen/disk/direct"
	"holdfast/xen/hypervisor"
)

// ServeEmulated lets a domain's device model connect to a disk, beside the kernel's client, and returns the options of its NBD client.
// ctx must end before the disks are offered to another domain. It must not be called in the loop.
func (v *Volume) ServeEmulated(ctx context.Context, e hypervisor.EmulatedDisk) (options string, err error) {
	<-addJob(v.opener.queue, func() { options, err = v.opener.openDoor(ctx, e) })
	return options, err
}

func (o *opener) openDoor(ctx context.Context, e hypervisor.EmulatedDisk) (string, error) {
	disks := o.attached.disks
	if disks == nil || ctx.Err() != nil {
		return "", errDetached
	}
	i := slices.IndexFunc(disks, func(d guestDisk) bool { return d.vdev == e.Name || d.vdev == "" })
	if i < 0 {
		return "", fmt.Errorf("disk %s is not mirrored", e.Name)
	}
	options, err := direct.OpenFor(disks[i].Socket, e.Process)
	if ctx.Err() != nil { // the socket may be the next domain's already
		return "", errDetached
	}
	return options, err
}
