package capability

import (
	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netprobe"
)

// Probes returns h if its networks can be probed, or nil.
func Probes(h hypervisor.Hypervisor) netprobe.Host { return as[netprobe.Host](h) }

// LinkWatcher is a hypervisor that tells of changes to the host's network devices.
type LinkWatcher interface {
	// NextLinkChange returns a channel that is closed when a device may have changed. It does not block.
	NextLinkChange() <-chan struct{}
}

// NextLinkChange returns that of h, or nil if h is no LinkWatcher.
func NextLinkChange(h hypervisor.Hypervisor) <-chan struct{} {
	if watcher := as[LinkWatcher](h); watcher != nil {
		return watcher.NextLinkChange()
	}
	return nil
}
