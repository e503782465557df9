package xlcfg

// GrantFrames is the setting for the size of the table in which a guest lists the pages that it shares with its backends.
const GrantFrames = "max_grant_frames"

const (
	defaultGrantFrames = 64
	// mostGrantFrames is the largest table that a transparent checkpoint describes.
	mostGrantFrames = 256
	grantsPerFrame  = 512

	// Linux's drivers have a queue for each vCPU, up to a limit. A disk's queue has a ring page and 32 requests, each with 32 pages of
	// data and one that lists them. A NIC's queue has two rings of 256 pages. See xen-blkfront.c and xen-netfront.c.
	mostDiskQueues     = 4
	grantsPerDiskQueue = 1 + 32*(32+1)
	mostNICQueues      = 8
	grantsPerNICQueue  = 2 * (1 + 256)
)

// NeededGrantFrames returns the value of GrantFrames with which all disks and NICs of the guest can be busy at once, as far as that
// is possible. It returns 0 if the guest's table is large enough.
//
// The value belongs into the stored configuration. A host must not add it on its own, because a guest cannot resume in a domain
// whose table is smaller than the one that it uses.
func (c Config) NeededGrantFrames() uint64 {
	if c.OnlyEmulated() {
		return 0
	}
	online, most := c.VCPUs()
	vcpus := max(online, most)
	grants := uint64(len(c["vif"])) * min(vcpus, mostNICQueues) * grantsPerNICQueue
	for _, d := range c.Disks() {
		if !d.CD {
			grants += min(vcpus, mostDiskQueues) * grantsPerDiskQueue
		}
	}
	present := c.Number(GrantFrames, defaultGrantFrames)
	if grants <= defaultGrantFrames*grantsPerFrame || present >= mostGrantFrames || grants <= present*grantsPerFrame {
		return 0
	}
	// Xen allocates a frame only when the guest uses it, so doubling costs nothing and leaves room for another disk.
	frames := uint64(defaultGrantFrames)
	for frames*grantsPerFrame < grants && frames < mostGrantFrames {
		frames *= 2
	}
	return frames
}
