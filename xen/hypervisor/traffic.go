package hypervisor

// TrafficMeter is a Domain whose host counts what its devices transfer. Its methods disturb no guest, and may be called at any time.
// The keys of their results only tell the devices apart. A device may come and go, and its counter may begin again at 0.
type TrafficMeter interface {
	NetworkTraffic() (map[string]Traffic, error)
	// DiskTraffic leaves out CD drives, and the disks for which the host has no counter.
	DiskTraffic() (map[string]Traffic, error)
}

// Traffic is how many bytes a device has transferred, as the guest sees it.
type Traffic struct {
	In  uint64 // read or received
	Out uint64 // written or sent
}
