package daemon_test

import (
	"encoding/binary"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestStreamComesFromThePrimaryOnly: a member that knows the session cannot write to the twin of a VM that it does not run.
func TestStreamComesFromThePrimaryOnly(t *testing.T) {
	daemontest.Virtual(t, testStreamComesFromThePrimaryOnly)
}

func testStreamComesFromThePrimaryOnly(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	vm, session := p.B.Daemon.FollowedSession("db")
	require.NotZero(t, session)

	conn, err := p.W.Daemon.DialStream(t.Context(), p.B.Number())
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	hello := binary.LittleEndian.AppendUint16(nil, uint16(vm))
	hello = binary.LittleEndian.AppendUint64(hello, session)
	hello = binary.LittleEndian.AppendUint64(hello, 1<<62) // a copy newer than any
	_, err = conn.Write(hello)
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}
