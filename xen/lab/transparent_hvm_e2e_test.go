package lab_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTransparentHVMGuest: an HVM guest with Xen's drivers has transparent checkpoints too. While it has a NIC that its twin lacks they are
// cooperative, and it stays redundant. After a failover it still hears of requests through xenstore.
func TestTransparentHVMGuest(t *testing.T) {
	l := newTwinPool(t, "--guests", "hvm")
	l.ok("guest", "a", "h", "--type", "hvm", "--pv-drivers", "--guest-memory", "192")
	// Requests cause checkpoints, of which status needs a few to name another method.
	awaitMethod := func(text string) {
		l.await("b", "/init client 10.77.8.101:7000 3 && holdfast status h | grep 'checkpoint method: "+text+"'")
	}
	l.failOver("h", func() {
		awaitMethod("transparent")
		l.ok("exec", "a", "xl network-attach h type=vif bridge=xenbr0")
		awaitMethod("cooperative, because its devices have changed")
		l.ok("exec", "a", "xl network-detach h 1")
		awaitMethod("transparent")
		require.Equal(t, "1", l.ok("exec", "a", `grep -c "msg=protected" /var/log/daemon.log`), "it became redundant once, and stayed so")
	})
	require.Equal(t, "4", l.ok("exec", "b", "xenstore-read /local/domain/$(xl domid h)/holdfast/vif/0/state"), "it resumed from a transparent checkpoint")
	l.ok("exec", "b", "xl shutdown h")
	l.await("b", "! xl domid h")
	require.Contains(t, l.ok("exec", "b", "holdfast status h || true"), "off")
}
