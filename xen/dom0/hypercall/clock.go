package hypercall

const (
	domctlSetTimeOffset  = 24
	domctlGetContextPart = 55

	// The record hvm_hw_rtc of the HVM context, and where it has rtc_offset.
	rtcRecord, rtcBytes, rtcOffsetAt = 11, 24, 16
)

// TimeOffset returns how many seconds the real-time clock of an HVM guest is ahead of the host's, which is in UTC. The guest changes
// that by setting its clock. Xen pauses the domain for the moment of the call.
func (x *Xen) TimeOffset(d Domain) (int64, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	err := x.ensure(rtcBytes)
	if err == nil {
		clear(x.data[:rtcBytes])
		err = x.domctlLocked(domctlGetContextPart, d, func(b []byte) {
			order.PutUint32(b, rtcRecord)
			order.PutUint64(b[8:], rtcBytes)
			order.PutUint64(b[16:], address(x.data))
		}, nil)
	}
	if err != nil {
		return 0, failed("read its real-time clock", d, err)
	}
	return int64(order.Uint64(x.data[rtcOffsetAt:])), nil
}

// SetTimeOffset sets it. From then on the domain ignores the offset in a context that it is given.
func (x *Xen) SetTimeOffset(d Domain, seconds int64) error {
	if err := x.domctl(domctlSetTimeOffset, d, func(b []byte) { order.PutUint64(b, uint64(seconds)) }, nil); err != nil {
		return failed("set its real-time clock", d, err)
	}
	return nil
}
