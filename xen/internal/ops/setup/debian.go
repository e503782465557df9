package setup

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"holdfast/xen/hypercall"
	"holdfast/xen/internal/base/cabling"
	"holdfast/xen/member"
)

// ThisMachine returns the configuration for a machine that was installed from the image.
func ThisMachine(configFile, state, run string, log *slog.Logger) (Config, error) {
	name, err := os.Hostname()
	role := member.Host
	if member.WitnessOnly() {
		role = member.Witness
	}
	return Config{
		System: debian{cabling.Host{Folder: "/etc/network/interfaces.d", Kind: "device"}, run},
		Log:    log, Name: name, Role: role, ConfigFile: configFile, State: state, Run: run,
		PagePort: 9471, JoinPort: 9473, Ranges: cabling.Ranges, ProbeTime: 12 * time.Second, Interval: 3 * time.Second,
	}, err
}

// debian implements System.
type debian struct {
	cabling.Host
	run string
}

// Address prefers the bridge that the installer creates on a host, and IPv4.
func (debian) Address() (string, error) {
	list := net.InterfaceAddrs
	if bridge, err := net.InterfaceByName("xenbr0"); err == nil {
		list = bridge.Addrs
	}
	addresses, err := list() // the kernel lists IPv4 first
	if err != nil {
		return "", err
	}
	for _, address := range addresses {
		if network, is := address.(*net.IPNet); is && network.IP.IsGlobalUnicast() {
			return network.IP.String(), nil
		}
	}
	return "", errors.New("it has no IP address yet. Check its cable, and /etc/network/interfaces")
}

func (debian) Show(text string) error {
	escaped := strings.ReplaceAll(text, `\`, `\\`)
	if err := member.ReplaceFile("/etc/issue.d/holdfast.issue", []byte(escaped), 0o644); err != nil {
		return err
	}
	return exec.Command("/usr/sbin/agetty", "--reload").Run()
}

// IsRootPassword asks the helper of pam_unix, so that passwd changes this password too, and a locked account has none.
func (debian) IsRootPassword(password string) bool {
	check := exec.Command("/usr/sbin/unix_chkpwd", "root", "nonull")
	check.Stdin = strings.NewReader(password + "\x00")
	return password != "" && !strings.Contains(password, "\x00") && check.Run() == nil
}

func (debian) FindXen() error {
	xen, err := hypercall.Open()
	if err != nil {
		return err
	}
	return xen.Close()
}

func (d debian) StartDaemon(ctx context.Context) error { return member.StartDaemon(ctx, d.run) }

func (debian) RestartDaemon(ctx context.Context) error { return member.RestartDaemon(ctx) }
