package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/daemon"
)

// What people and tests look at of the daemon that this machine keeps running. Package lab names them.
const (
	daemonPID  = "/run/daemon.pid"
	daemonHold = "/run/daemon.hold" // while it is there, the daemon is not started
	daemonLog  = "/var/log/daemon.log"
)

// daemonOrder is what the machine was told to run. It is there as long as this boot.
const daemonOrder = "/run/daemon.json"

// install unpacks the daemon's files, once in a boot, and keeps it running.
func install(d agent.Daemon) error {
	if _, err := os.Stat(daemonOrder); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	files, err := os.Open("/dev/lab/" + agent.DaemonPart)
	if err != nil {
		return err
	}
	defer files.Close()
	if err := daemon.Unpack(files, "/"); err != nil {
		return err
	}
	order, err := json.Marshal(d)
	if err != nil {
		return err
	}
	if err := os.WriteFile(daemonOrder, order, 0o644); err != nil {
		return err
	}
	go keepDaemon(d)
	return nil
}

// resumeDaemon keeps the daemon running that this machine had before the second process was started again.
func resumeDaemon() error {
	order, err := os.ReadFile(daemonOrder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var d agent.Daemon
	if err == nil {
		err = json.Unmarshal(order, &d)
	}
	if err == nil {
		go keepDaemon(d)
	}
	return err
}

// Time between two tries to mount the daemon's state, between two looks at what holds the daemon back, and at its log.
const (
	mountRetry = time.Second
	holdPoll   = 50 * time.Millisecond
	logPoll    = 10 * time.Second
)

// keepDaemon runs the daemon for ever. It never runs without its state: a member that has forgotten what it promised would harm the others.
func keepDaemon(d agent.Daemon) {
	runtime.LockOSThread() // the daemon ends with the thread that starts it, so that there is never a second one
	log, err := os.OpenFile(daemonLog, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		fmt.Println("holdfast: the daemon's log:", err)
		return
	}
	go limitLog()
	say := func(format string, args ...any) {
		fmt.Fprintf(log, "%s init: %s\n", time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
	}
	if err := takeNotices(); err != nil {
		say("%v", err)
	}
	d.Env = append(d.Env, "NOTIFY_SOCKET="+noticeSocket)
	for err := prepareDaemon(d); err != nil; err = prepareDaemon(d) {
		say("%v", err)
		time.Sleep(mountRetry)
	}
	for {
		for waitFile(daemonHold, 0) == nil {
			time.Sleep(holdPoll)
		}
		say("%s", runDaemon(d, log, say))
		time.Sleep(time.Duration(d.RestartMS) * time.Millisecond)
	}
}

// noticeSocket is where the daemon says how it is, as sd_notify(3) describes.
const noticeSocket = "@daemon"

// takeNotices listens there as systemd does. A daemon that cannot start learns from it that it is started again at once, and waits before it ends.
func takeNotices() error {
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: noticeSocket})
	if err == nil {
		go func() { _, _ = io.Copy(io.Discard, conn) }()
	}
	return err
}

// prepareDaemon mounts the disk with the daemon's state and makes its folders.
func prepareDaemon(d agent.Daemon) error {
	if err := os.MkdirAll(agent.StatePlace, 0o755); err != nil {
		return err
	}
	if !mounted(agent.StatePlace) {
		if err := unix.Mount("/dev/lab/"+agent.StateDisk, agent.StatePlace, "ext4", unix.MS_NOATIME, ""); err != nil {
			return fmt.Errorf("mounting %s: %w", agent.StatePlace, err)
		}
	}
	for _, folder := range d.Folders {
		if err := os.MkdirAll(folder, 0o755); err != nil {
			return err
		}
		if filepath.Dir(folder) == "/etc" && !mounted(folder) {
			if err := keepFolder(folder); err != nil {
				return err
			}
		}
	}
	if _, err := os.Stat(agent.BootScript); err != nil {
		return nil
	}
	if said, err := exec.Command("/bin/sh", "-e", agent.BootScript).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", agent.BootScript, err, said)
	}
	return nil
}

// keepFolder has a folder on the disk with the daemon's state: configuration outlives the power, and the rest of the machine's root does not.
func keepFolder(folder string) error {
	place := filepath.Join(agent.StatePlace, ".etc", filepath.Base(folder))
	if err := os.MkdirAll(place, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(place, folder, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting %s: %w", folder, err)
	}
	return nil
}

// runDaemon runs the daemon once and returns how it ended. What it started itself lives on: guests outlive the daemon.
func runDaemon(d agent.Daemon, log *os.File, say func(string, ...any)) string {
	cmd := exec.Command(d.Args[0], d.Args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = d.Dir, append(os.Environ(), d.Env...), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err.Error()
	}
	say("%s runs as process %d", d.Args[0], cmd.Process.Pid)
	if err := os.WriteFile(daemonPID, fmt.Appendln(nil, cmd.Process.Pid), 0o644); err != nil {
		say("%v", err)
	}
	_ = cmd.Wait() // how it ended is in its state
	_ = os.Remove(daemonPID)
	return fmt.Sprintf("process %d ended: %s", cmd.Process.Pid, cmd.ProcessState)
}

// maxLog is how long the log becomes in bytes, in memory, before its content becomes that of the older one.
const maxLog = 8 << 20

// limitLog keeps the log from taking the machine's memory. Who writes to it has it open for appending, and goes on at its new end.
func limitLog() {
	for ; ; time.Sleep(logPoll) {
		if info, err := os.Stat(daemonLog); err != nil || info.Size() < maxLog {
			continue
		}
		if err := errors.Join(copyFile(daemonLog, daemonLog+".1"), os.Truncate(daemonLog, 0)); err != nil {
			fmt.Println("holdfast: the daemon's log:", err)
		}
	}
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
