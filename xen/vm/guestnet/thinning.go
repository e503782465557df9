package guestnet

import "holdfast/engine/model"

// AckThinner is a NIC that can drop redundant TCP ACKs, so that senders do not take checkpoints for congestion. Without it, or after an
// error, streams need many more checkpoints to reach their speed. ThinAcks is cheap if nothing changes, and reports an error only once.
type AckThinner interface {
	ThinAcks(on bool) error
}

// updateThinning makes the NICs follow the VM's level. Barriers mislead TCP only if their length varies by over 4 ms, as in the lab.
func (o *Output) updateThinning() {
	env := o.port.env
	c := env.Config()
	on := c.Protection() == model.LevelFT
	o.port.tunnels.AddOnce("thin", func() {
		env.Failed("thin the ACKs of the guest's streams", Each(o.nics, func(nic AckThinner) error { return nic.ThinAcks(on) }))
	})
}

// StreamCounter is a NIC that can tell, without a system call, how many bytes the guest's growing TCP streams have sent since the last mark.
type StreamCounter interface {
	Streamed() uint64
}

// Streamed returns the sum of what the NICs have counted. Any goroutine may call it.
func Streamed(nics []NIC) (bytes uint64) {
	for _, nic := range nics {
		if counter, is := nic.(StreamCounter); is {
			bytes += counter.Streamed()
		}
	}
	return bytes
}
