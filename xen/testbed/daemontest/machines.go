package daemontest

import (
	"fmt"
	"net"
	"os"

	"github.com/stretchr/testify/require"
)

// Clone returns another machine with a copy of a stopped member's system disk, at the same addresses. It is not started.
func (p *Pool) Clone(m *Member) *Member {
	m.t.Helper()
	folder, err := os.MkdirTemp(p.folder, "clone")
	require.NoError(m.t, err)
	require.NoError(m.t, os.CopyFS(folder, os.DirFS(m.folder)))
	c := &Member{t: m.t, loopback: p.loopback, Boot: folder, folder: folder, Socket: folder + ".sock", identity: m.identity, addresses: m.addresses}
	if m.Host != nil {
		c.Host = p.Network.NewHost()
	}
	m.t.Cleanup(c.end)
	return c
}

// Move gives a member the loopback address 127.0.0.n on all its links, from the next Start on.
func (m *Member) Move(n byte) {
	for link, address := range m.addresses {
		if _, port, err := net.SplitHostPort(address); err == nil {
			m.addresses[link] = fmt.Sprintf("127.0.0.%d:%s", n, port)
		}
	}
}
