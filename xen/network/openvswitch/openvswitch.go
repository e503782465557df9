// Package openvswitch reads how a host's Open vSwitch is configured, and changes the ports of guests and tunnels. It uses ovs-vsctl and
// ovs-ofctl, which come with the switch, and keeps no state: all that it changes is in the switch's database, and so survives a restart.
//
// A guest's NIC stays the port that Xen's script vif-openvswitch made it. Its plug is the same as on a Linux bridge, because traffic
// control sees a packet before the kernel's datapath does. Config.Unsafe names the set-ups in which that is not enough.
//
// The tables and columns are those of ovs-vswitchd.conf.db(5).
package openvswitch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// timeout bounds a command. A change waits for ovs-vswitchd, which may be restarting.
const timeout = 10 * time.Second

func run(program string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, args...).Output()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return out, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%s got no answer from Open vSwitch within %v", program, timeout)
	case errors.As(err, &exit) && len(exit.Stderr) > 0:
		return nil, errors.New(string(bytes.TrimSpace(exit.Stderr))) // it begins with the program's name
	}
	return nil, fmt.Errorf("%s: %w", program, err)
}

func vsctl(args ...string) error {
	_, err := run("ovs-vsctl", args...)
	return err
}

// Ping returns an error unless ovs-vswitchd answers. Its database does so without it.
func Ping() error {
	_, err := run("ovs-appctl", "version")
	return err
}

// Attach makes a device a port in a network, in place of any port of that name. The port is not meant to outlive a reboot.
func Attach(device string, n Network) error { return Restore(device, n, "", nil) }

// Restore is like Attach, with what Config.SpecialMode and Config.ExternalIDs have returned for an earlier port.
func Restore(device string, n Network, mode string, externalIDs map[string]string) error {
	args := []string{"--", "--if-exists", "del-port", device, "--", "add-port", n.Bridge, device, "other_config:transient=true"}
	if n.Tag != NoTag {
		args = append(args, "tag="+strconv.Itoa(n.Tag))
	}
	if len(n.Trunks) > 0 {
		args = append(args, "trunks="+join(n.Trunks, ","))
	}
	if mode != "" {
		args = append(args, "vlan_mode="+mode)
	}
	for key, value := range externalIDs {
		args = append(args, "--", "set", "Interface", device, fmt.Sprintf("external_ids:%q=%q", key, value))
	}
	return vsctl(args...)
}

// Forget removes the port of a device that is gone, if it has one.
func Forget(device string) error {
	if err := vsctl("--no-wait", "--if-exists", "del-port", device); !errors.Is(err, exec.ErrNotFound) {
		return err
	}
	return nil
}

// suspended is a type of interface that Open vSwitch does not know. ovs-vsctl show prints it with an error.
const suspended = "holdfast-redirected"

// Suspend makes the switch let go of a device, which can then join a Linux bridge. Unlike a port that is deleted, its port keeps its
// VLANs, QoS, mirrors and external IDs for Resume. Xen's script deletes it with the guest.
func Suspend(device string) error { return vsctl("set", "Interface", device, "type="+suspended) }

// Resume ends Suspend. The device must have left its Linux bridge.
func Resume(device string) error { return vsctl("set", "Interface", device, `type=""`) }

// Inject has the switch forward a frame as if a device had received it: the switch learns its sender there, adds the port's tag, and
// chooses the member of a bond. It does nothing for a device that is no port.
func (c *Config) Inject(device string, frame []byte) error {
	port, i := c.find(device)
	if port == nil {
		return nil
	}
	packet := fmt.Sprintf("in_port=%d packet=%x actions=table", i.number, frame)
	_, err := run("ovs-ofctl", "--protocols=OpenFlow10,OpenFlow13,OpenFlow15", "--no-names", "packet-out", port.bridge, packet)
	return err
}

func join(numbers []int, separator string) string {
	words := make([]string, len(numbers))
	for i, n := range numbers {
		words[i] = strconv.Itoa(n)
	}
	return strings.Join(words, separator)
}
