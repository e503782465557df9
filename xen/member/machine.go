package member

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// OwnAddress returns the machine's only IPv4 address besides those given and the ones that every machine has.
func OwnAddress(besides ...string) (string, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}
	var found []string
	for _, address := range all {
		if ip, ok := address.(*net.IPNet); ok && ip.IP.To4() != nil && ip.IP.IsGlobalUnicast() && !slices.Contains(besides, ip.IP.String()) {
			found = append(found, ip.IP.String())
		}
	}
	if len(found) != 1 {
		return "", fmt.Errorf("this machine has the addresses %s: use --management to select the one that the other members reach", strings.Join(found, ", "))
	}
	return found[0], nil
}

// Socket is where the daemon takes orders, in its run folder.
const Socket = "api.sock"

// startTime is how long a daemon may take until it answers.
const startTime = 30 * time.Second

// StartDaemon has systemd start the daemon, now and after each boot, and waits until it answers. Elsewhere whatever keeps the daemon running
// does so already: it waits for its identity.
func StartDaemon(ctx context.Context, folder string) error {
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		said, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", "--no-block", "holdfastd").CombinedOutput()
		if err != nil {
			return fmt.Errorf("start the daemon: %w: %s", err, strings.TrimSpace(string(said)))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	for {
		conn, err := net.Dial("unix", filepath.Join(folder, Socket))
		if err == nil {
			return conn.Close()
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("the machine is set up, but its daemon does not answer: start holdfastd, or read its log (journalctl -u holdfastd). %s", lastWord())
		}
	}
}

// lastWord returns the last that the daemon told systemd: why it does not work, as a rule.
func lastWord() string {
	said, err := exec.Command("systemctl", "show", "--property", "StatusText", "--value", "holdfastd").Output()
	if err != nil {
		return "" // there is no systemd
	}
	return strings.TrimSpace(string(said))
}
