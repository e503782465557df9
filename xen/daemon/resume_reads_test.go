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

// TestDeviceModelReadsWhileItResumes: QEMU reads from each disk while it loads its state, and the guest cannot resume before that read ends.
func TestDeviceModelReadsWhileItResumes(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.ProtectDisk("db", "ft", 8<<20)
		p.W.Await(oneRedundantVM)
		written, read := bytes.Repeat([]byte("written."), 512), make([]byte, 4096)
		guest, err := daemontest.DialDisk(p.A.Disk("db"))
		require.NoError(t, err)
		require.NoError(t, guest.Write(4096, written))
		require.NoError(t, guest.Flush())
		time.Sleep(30 * time.Second) // of virtual time, in which even an idle guest has a checkpoint

		results := make(chan error, 100)
		p.B.Host.WhileResuming(func() error {
			c, err := daemontest.DialDisk(p.B.Disk("db"))
			if err == nil {
				done := make(chan error, 1)
				go func() { done <- c.Read(4096, read) }()
				select {
				case err = <-done:
				case <-time.After(10 * time.Second):
					err = errors.New("the disk does not answer")
				}
			}
			results <- err
			return err
		})
		p.A.PowerOff()
		p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
		require.NoError(t, <-results)
		require.Equal(t, written, read)
	})
}
