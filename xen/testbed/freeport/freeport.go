// Package freeport finds loopback addresses for tests whose servers listen later, or stop and listen again.
//
// A port that the kernel chose does not stay free: any connection of any process may get it next, and keeps it for a minute after it has
// ended.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// Address returns a TCP address that stays free. Its port is below those that the kernel gives to connections, and its IP address is random.
func Address(t testing.TB) string {
	t.Helper()
	return On(t, fmt.Sprintf("127.0.%d.%d", 1+rand.IntN(250), 1+rand.IntN(250)))
}

// On is like Address, for a test that needs a certain IP address. Until the test ends, it holds the UDP port of the same number, which
// keeps the tests of all processes from getting that address.
func On(t testing.TB, ip string) string {
	t.Helper()
	for range 100 {
		address := fmt.Sprintf("%s:%d", ip, 10_000+rand.IntN(20_000))
		reservation, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = reservation.Close() })
		if isFree(address) {
			return address
		}
	}
	t.Fatal("there is no free loopback address")
	return ""
}

func isFree(address string) bool {
	// A child process that another test starts meanwhile would keep the socket open until it runs its program.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	listener, err := net.Listen("tcp", address)
	return err == nil && listener.Close() == nil
}
