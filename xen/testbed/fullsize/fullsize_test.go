package fullsize

import (
	"crypto/rand"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/netns"
)

// network joins a client and a guest through a bridge, and a router behind that.
const network = `
ip -n ${id}lan link add name switch up type bridge
ip -n ${id}lan link add name to-client up master switch type veth peer name eth0 netns ${id}client
ip -n ${id}lan link add name to-router up master switch type veth peer name to-lan netns ${id}router
ip -n ${id}router link add name to-guest up type veth peer name eth0 netns ${id}guest
ip -n ${id}router link set to-lan up
ip -n ${id}router address add 10.0.1.1/24 dev to-lan
ip -n ${id}router address add 10.0.2.1/24 dev to-guest
ip netns exec ${id}router sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
configure() {
	ip -n $id$1 link set eth0 up
	ip -n $id$1 address add $2.2/24 dev eth0
	ip -n $id$1 route add default via $2.1
}
configure client 10.0.1
configure guest 10.0.2
`

func TestCheck(t *testing.T) {
	netns.Need(t)
	const silentDrop = "ip -n ${id}lan link set to-router mtu 1450; "
	for _, c := range []struct {
		name, fault string
		limit       time.Duration
		failure     string
	}{
		{"healthy", "", time.Minute, ""},
		{"silent drop", silentDrop, time.Second, "only 0 of 1448 bytes came back"},
		{"ICMP for the upload", "ip -n ${id}router route change 10.0.2.0/24 dev to-guest mtu lock 1450", time.Minute, "1398 bytes in the upload"},
		{"ICMP for the download", "ip -n ${id}router route change 10.0.1.0/24 dev to-lan mtu lock 1450", time.Minute, "1398 in the download"},
		{"retry with smaller segments", silentDrop + `for host in client guest; do
	ip netns exec $id$host sh -c 'cd /proc/sys/net/ipv4; echo 1 >tcp_mtu_probing; echo 1 >tcp_retries1'
done`, time.Minute, "but full-size ones have 1448"},
	} {
		t.Run(c.name, func(t *testing.T) {
			conn := connect(t, c.fault)
			require.NoError(t, conn.SetDeadline(time.Now().Add(c.limit)))
			if err := Check(conn); c.failure == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.failure)
			}
		})
	}
}

// connect builds the network with a fault, and returns the client's connection to the guest.
func connect(t *testing.T, fault string) *net.TCPConn {
	id := "hf-" + rand.Text()
	inside := map[string]func(func()){}
	for _, name := range []string{"client", "lan", "router", "guest"} {
		inside[name] = netns.Host(t, id+name)
	}
	netns.Sh(t, "id="+id+network+fault)

	var listener net.Listener
	var err error
	inside["guest"](func() { listener, err = Listen() })
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go Serve(listener)

	var conn net.Conn
	inside["client"](func() { conn, err = net.DialTimeout("tcp", fmt.Sprint("10.0.2.2:", Port), time.Minute) })
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn.(*net.TCPConn)
}
