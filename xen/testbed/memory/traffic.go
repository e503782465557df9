package memory

import "holdfast/xen/hypervisor"

// The sizes of a client's request and of the guest's reply on the network.
const requestBytes, replyBytes = 100, 400

// NetworkTraffic implements hypervisor.Domain.
func (d *Domain) NetworkTraffic() (map[string]hypervisor.Traffic, error) {
	answered := d.nic.answered.Load()
	return map[string]hypervisor.Traffic{"vif": {In: answered * requestBytes, Out: answered * replyBytes}}, nil
}

// DiskTraffic implements hypervisor.Domain. These guests reach their disks only through the daemon, so the host has no counters.
func (*Domain) DiskTraffic() (map[string]hypervisor.Traffic, error) { return nil, nil }
