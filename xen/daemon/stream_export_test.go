package daemon

import "time"

// ReceiveAsEarlierRelease has this host answer the next copy of its only VM as an earlier release does, without a limit. No stream is answered before
// the VM's worker is idle, so a job there can wait for the receiver and change it in time.
func (d *Daemon) ReceiveAsEarlierRelease() error {
	return d.inLoop(func() {
		v := d.vm(d.node.Pool().VMs()[0].VM)
		v.worker.add(func() {
			for done := false; !done; time.Sleep(time.Millisecond) {
				err := d.inLoop(func() {
					if done = v.standby != nil && v.standby.receiver != nil; done {
						v.standby.receiver.Extended = false
					}
				})
				if err != nil {
					return
				}
			}
		})
	})
}
