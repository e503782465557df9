package lab_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

// TestKernelAnswersBarriers: barriers fall back on the daemon unnoticed, so no other test fails if dom0's kernel never answers one.
func TestKernelAnswersBarriers(t *testing.T) {
	needLab(t)
	config, err := lab.Default("e2e")
	require.NoError(t, err)
	run := tool(t)
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	ok("up", "--witness", "--daemon", hostFiles(t))
	foundPatientPool(ok)
	guest := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 128}
	p := &probePool{T: t, lab: lab.NewClient(config), config: config, level: "ha", guest: guest, limit: 2 * time.Minute}
	p.testSuccession(guest.Config(), p.awaitKernelAnswers)
}

// awaitKernelAnswers waits until a host gets a datagram for most of the guest's replies. At level ha it gets no others.
func (p *probePool) awaitKernelAnswers(host string) {
	p.awaitRedundant(host)
	datagrams := func() int {
		count, err := strconv.Atoi(strings.TrimSpace(p.must(host, "grep '^Udp: [0-9]' /proc/net/snmp | cut -d ' ' -f 2")))
		require.NoError(p, err)
		return count
	}
	p.await("the other host's kernel answers the barriers of "+host, func() bool {
		const requests = 40
		answers, frames := datagrams(), p.framesFrom(host)
		for range requests {
			p.askOnce()
		}
		return p.framesFrom(host) >= frames+requests/2 && datagrams() >= answers+requests/2
	})
}
