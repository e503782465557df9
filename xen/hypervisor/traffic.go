package hypervisor

// Traffic is how many bytes a device has transferred, as the guest sees it.
type Traffic struct {
	In  uint64 // read or received
	Out uint64 // written or sent
}
