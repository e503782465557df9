package daemon_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestBootLoaderReadsTheDisk: a boot loader such as pygrub runs in dom0 while the toolstack makes the domain, and finds the kernel that the guest has installed.
func TestBootLoaderReadsTheDisk(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"restart", "ha"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := daemontest.Start(t)
			p.A.ProtectDisk("db", level, 8<<20)
			p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
			kernel := bytes.Repeat([]byte("kernel. "), 512)
			guest, err := daemontest.DialDisk(p.A.Disk("db"))
			require.NoError(t, err)
			require.NoError(t, guest.Write(0, kernel))
			require.NoError(t, guest.Flush())
			p.B.Host.Load(func(string) error {
				read, done := make([]byte, len(kernel)), make(chan error, 1)
				go func() {
					c, err := daemontest.DialDisk(p.B.Disk("db"))
					if err == nil {
						err = c.Read(0, read)
					}
					done <- err
				}()
				select {
				case err := <-done:
					if err == nil && !bytes.Equal(kernel, read) {
						err = errors.New("no kernel is there")
					}
					return err
				case <-time.After(5 * time.Second):
					return errors.New("the disk does not answer")
				}
			})
			p.A.PowerOff()
			p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
		})
	}
}
