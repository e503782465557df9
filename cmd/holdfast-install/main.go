//go:build linux

// Holdfast-install is the installer on Holdfast's installation medium. systemd runs it on each console, and again when it exits.
package main

import (
	"bufio"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"

	"golang.org/x/sys/unix"

	"holdfast/xen/machine/install"
	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage"
)

func main() {
	if len(os.Args) > 1 {
		fmt.Fprintln(os.Stderr, "holdfast-install takes no arguments. It runs when a machine boots from Holdfast's installation medium.")
		os.Exit(2)
	}
	signal.Ignore(unix.SIGTSTP) // there is no shell that could continue the process
	// agetty leaves the ends of lines untranslated on a serial port, unless it has read a user's name there.
	changeTerminal(func(modes *unix.Termios) {
		modes.Iflag = unix.ICRNL | unix.IUTF8
		modes.Oflag = unix.OPOST | unix.ONLCR
		modes.Lflag = unix.ICANON | unix.ISIG | unix.ECHO | unix.ECHOE | unix.ECHOK | unix.ECHONL
	})
	console := install.Console{
		In: bufio.NewReader(os.Stdin), Out: os.Stdout, Serial: serialPort(),
		Echo: func(on bool) { setMode(unix.ECHO, on) },
	}
	machine := install.Machine{Root: "/", Run: program.Exec, Drives: storage.Drives, Uninterrupted: uninterrupted}
	if err := machine.Serve(console); err != nil {
		fmt.Printf("\nInstallation failed: %v.\nPress Enter to start again: ", err)
		_, _ = console.In.ReadString('\n') // the message stays until somebody has read it
		os.Exit(1)
	}
}

// setMode sets or clears a local mode of the terminal.
func setMode(flag uint32, on bool) {
	changeTerminal(func(modes *unix.Termios) {
		modes.Lflag &^= flag
		if on {
			modes.Lflag |= flag
		}
	})
}

// changeTerminal does nothing unless the input is a terminal.
func changeTerminal(change func(*unix.Termios)) {
	modes, err := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS)
	if err != nil {
		return
	}
	change(modes)
	_ = unix.IoctlSetTermios(unix.Stdin, unix.TCSETS, modes) // a terminal that is gone fails the next read
}

// uninterrupted discards all that is typed during some work, including Ctrl-C.
func uninterrupted(work func()) {
	setMode(unix.ISIG, false)
	work()
	_ = unix.IoctlSetInt(unix.Stdin, unix.TCFLSH, unix.TCIFLUSH) // as in changeTerminal
	setMode(unix.ISIG, true)
}

// serialPort returns the name and speed of the input, or "" if that is no serial port that Xen can use.
func serialPort() string {
	device, _ := os.Readlink("/proc/self/fd/0")
	modes, err := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS)
	if err != nil || device != "/dev/ttyS0" && device != "/dev/ttyS1" {
		return ""
	}
	otherSpeeds := map[uint32]string{unix.B9600: ",9600", unix.B19200: ",19200", unix.B38400: ",38400", unix.B57600: ",57600"}
	return filepath.Base(device) + otherSpeeds[modes.Cflag&unix.CBAUD]
}
