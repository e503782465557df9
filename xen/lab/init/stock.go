package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/lab/agent"
)

// stockHost is a Debian machine as its agent shows it. systemd brings it up; the agent only waits for that.
type stockHost struct{ host }

// interfacesFile configures a stock machine's network when it boots.
const interfacesFile = "/etc/network/interfaces.d/lab"

// runStock serves the agent as a service of systemd. When the lab has replaced the agent's program and hung up, it
// continues as the new one.
func runStock() error {
	h := &stockHost{}
	h.status.Boot = readTrimmed("/proc/sys/kernel/random/boot_id")
	running, err := os.Stat("/proc/self/exe")
	if err != nil {
		return err
	}
	port, err := openPort()
	if err != nil {
		return err
	}
	go h.takeSteps(stockSteps())
	return agent.Serve(port, h, func() {
		if installed, err := os.Stat(agent.Program); err == nil && !os.SameFile(running, installed) {
			fmt.Println("holdfast: starting the new agent:", syscall.Exec(agent.Program, os.Args, os.Environ()))
		}
		time.Sleep(portPoll)
	})
}

// stockSteps returns what the agent of a stock host, or of a stock witness, waits for.
func stockSteps() []step {
	steps := []step{{"systemd", awaitSystemd}, {"disks", disks}}
	if option("holdfast.role", "host") == "host" {
		steps = append(steps, step{"processors", placeGuests}, step{"xl", func() error { return command("xl", "info") }})
	}
	return steps
}

// awaitSystemd waits for the end of the boot. A failed unit is no error: it may be what a test is about.
func awaitSystemd() error {
	out, err := exec.Command("systemctl", "is-system-running", "--wait").CombinedOutput()
	if state := strings.TrimSpace(string(out)); state != "running" && state != "degraded" {
		return fmt.Errorf("systemd says %q: %w", state, err)
	}
	return nil
}

// Identify implements agent.Host. It writes the identity into Debian's configuration and brings the network up from that.
// A machine that has booted with it needs nothing more.
func (h *stockHost) Identify(id agent.Identity) error {
	if readTrimmed("/etc/hostname") != id.Name {
		if err := adopt(id); err != nil {
			return err
		}
	}
	h.set(func(st *agent.Status) { st.Name = id.Name })
	return nil
}

// adopt gives a stock machine a new identity, now and for later boots.
func adopt(id agent.Identity) error {
	if err := errors.Join(setClockAndName(id), writeHosts(id)); err != nil {
		return err
	}
	if err := configureNetwork(id); err != nil {
		return err
	}
	err := errors.Join(os.WriteFile(interfacesFile, []byte(interfaces(id)), 0o644), os.WriteFile("/etc/hostname", []byte(id.Name+"\n"), 0o644))
	unix.Sync()
	return err
}

// configureNetwork does now what interfaces describes for later boots. ifupdown's scripts take an emulated host many seconds.
// A bridge that is there keeps its ports: one may lead to a guest.
func configureNetwork(id agent.Identity) error {
	if id.Addresses[guestSide] == "" {
		return errors.Join(cards(agent.NICs()[:1]), setAddresses(id))
	}
	if _, err := netlink.LinkByName(bridge); err != nil {
		if err := hostNetwork(); err != nil {
			return err
		}
	}
	if mac := id.MACs[guestSide]; mac != "" { // udev derives it from the machine ID, which hosts of one saved state share
		if err := setMAC(bridge, mac); err != nil {
			return err
		}
	}
	return setAddresses(id)
}

// interfaces returns a machine's network configuration; see interfaces(5) and bridge-utils-interfaces(5).
func interfaces(id agent.Identity) string {
	var b strings.Builder
	for _, nic := range agent.NICs() {
		address, mac := id.Addresses[nic], id.MACs[nic]
		switch {
		case address == "" || mac == "":
		case nic == guestSide:
			fmt.Fprintf(&b, "auto %s\niface %[1]s inet static\n\taddress %s\n\tbridge_ports %s\n\tbridge_hw %s\n\tbridge_fd 0\n\tbridge_maxwait 0\n", bridge, address, nic, mac)
		default:
			fmt.Fprintf(&b, "auto %s\niface %[1]s inet static\n\taddress %s\n\thwaddress ether %s\n", nic, address, mac)
			if strings.HasPrefix(nic, "alink") {
				fmt.Fprintf(&b, "\tmtu %d\n", jumbo)
			}
		}
	}
	return b.String()
}
