package probe

import (
	"os"
	"time"
)

// startWatchdog pings /dev/watchdog until the process ends. Xen refuses the ping of a timer that the domain does not have.
func (s *Probe) startWatchdog() error {
	device, err := os.OpenFile("/dev/watchdog", os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	go func() {
		for range time.Tick(time.Second) {
			_, err := device.WriteString(".")
			s.Fail(err)
		}
	}()
	return nil
}
