// Command holdfast-probe is the first and only process of the guests that "holdfast qualify" creates. It loads the modules that its
// initial RAM file system has in /modules, in the order of their names. Then it runs package probe on the disk xvdb, and serves one set of
// registers from the disk xvda and one from memory. Its only address is the link-local one of IPv6.
package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/qualify/probe"
	"holdfast/xen/qualify/service"
)

const (
	journalDisk, verifiedDisk = "/dev/xvda", "/dev/xvdb"
	nic                       = "eth0"
	// reserve is the memory that the patterns leave to the kernel and this program, besides a part in reserveShare of it.
	reserve, reserveShare = 24 << 20, 32
)

func main() {
	if os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, `holdfast-probe runs only in the guests that "holdfast qualify" creates`)
		os.Exit(2)
	}
	if err := run(); err != nil {
		fmt.Println("holdfast: probe:", err)
	}
	for { // the kernel would panic if this process ended
		time.Sleep(time.Hour)
	}
}

func run() error {
	debug.SetMemoryLimit(reserve / 2)
	if err := boot(); err != nil {
		return err
	}
	var system unix.Sysinfo_t
	if err := unix.Sysinfo(&system); err != nil {
		return err
	}
	free := int(system.Freeram) * int(system.Unit)
	p, err := probe.Start(probe.Config{Disk: verifiedDisk, Memory: free - free/reserveShare - reserve, Busy: true})
	if err != nil {
		return err
	}
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	for port, disk := range map[int]string{service.Port: journalDisk, service.MemoryPort: ""} {
		go func() { p.Fail(serve(port, service.Config{Disk: disk, Boot: strings.TrimSpace(string(id))})) }()
	}
	return err
}

func serve(port int, c service.Config) error {
	server, err := service.New(c)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	if err != nil {
		return err
	}
	return server.Serve(listener)
}

func boot() error {
	for folder, kind := range map[string]string{"/dev": "devtmpfs", "/proc": "proc", "/sys": "sysfs"} {
		if err := errors.Join(os.MkdirAll(folder, 0o755), unix.Mount(kind, folder, kind, 0, "")); err != nil {
			return fmt.Errorf("mounting %s: %w", folder, err)
		}
	}
	modules, _ := filepath.Glob("/modules/*") // the pattern is well-formed
	for _, name := range modules {
		if err := loadModule(name); err != nil {
			return fmt.Errorf("loading %s: %w", name, err)
		}
	}
	for _, device := range []string{journalDisk, verifiedDisk, "/sys/class/net/" + nic} {
		for _, err := os.Stat(device); err != nil; _, err = os.Stat(device) {
			time.Sleep(20 * time.Millisecond)
		}
	}
	return startNetwork()
}

func loadModule(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	flags := 0
	if filepath.Ext(name) != ".ko" {
		flags = unix.MODULE_INIT_COMPRESSED_FILE
	}
	return unix.FinitModule(int(f.Fd()), "", flags)
}

// startNetwork takes no address from the network's routers, so nothing beyond the link can reach the guest.
func startNetwork() error {
	for _, setting := range []string{"accept_ra", "accept_dad", "addr_gen_mode"} {
		if err := os.WriteFile("/proc/sys/net/ipv6/conf/"+nic+"/"+setting, []byte("0"), 0); err != nil {
			return err
		}
	}
	socket, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	for _, name := range []string{"lo", nic} { // package net tries the first to find out whether there is IPv6
		request, err := unix.NewIfreq(name)
		if err == nil {
			err = unix.IoctlIfreq(socket, unix.SIOCGIFFLAGS, request)
		}
		if err == nil {
			request.SetUint16(request.Uint16() | unix.IFF_UP)
			err = unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
		}
		if err != nil {
			return fmt.Errorf("starting %s: %w", name, err)
		}
	}
	return nil
}
