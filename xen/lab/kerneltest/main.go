// Command kerneltest runs a test program as root on the kernel of installed hosts, in QEMU and without Xen. It is for the tests of
// network code and of shares, which are skipped where the kernel lacks WireGuard, sch_plug, bonds, VLAN filtering, NFS or SMB:
//
//	go test -exec "$PWD/bin/kerneltest" ./xen/network/plug
//
// The program gets its arguments, its working directory, this machine's files and the variables that tests read. It has no network
// card and no input, and what it writes to files is discarded. Its output and exit status become those of kerneltest, which exits
// with 125 if the machine could not run it.
package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"holdfast/xen/lab/image"
)

//go:embed init.sh
var initScript string

// passedOn matches the variables that the program gets. The others may hold secrets, and the command is written to a file.
var passedOn = regexp.MustCompile(`^(PATH|HOME|TMPDIR|GODEBUG|GOGC|GOTRACEBACK|RAPID_\w+|HOLDFAST_\w+)=`)

// exitNotRun is the exit status when the program has none, as with env and timeout.
const exitNotRun = 125

func main() {
	// go test sends SIGQUIT when a program is far beyond its time limit.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT)
	status, err := run(ctx, os.Args[1:])
	stop()
	switch {
	case os.Getenv("HOLDFAST_LAB") == "if-possible" && lacksMeans(err):
		say("SKIPPED: this machine cannot run the lab: %v", err)
	case err != nil:
		say("%v", err)
		status = exitNotRun
	}
	os.Exit(status)
}

// lacksMeans reports whether an error says that the kernel cannot be had here.
func lacksMeans(err error) bool {
	return errors.Is(err, image.ErrSpace) || errors.Is(err, image.ErrTool) || errors.Is(err, image.ErrPackage)
}

func say(format string, args ...any) { fmt.Fprintf(os.Stderr, "kerneltest: "+format+"\n", args...) }

// run boots a machine that runs a command, and returns the command's exit status.
func run(ctx context.Context, command []string) (int, error) {
	if len(command) == 0 {
		return 0, errors.New("usage: kerneltest PROGRAM [ARGUMENT...]")
	}
	dir, err := os.MkdirTemp("", "kerneltest")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	if err := prepare(ctx, dir, command); err != nil {
		return 0, err
	}
	if err := boot(ctx, dir); err != nil {
		return 0, err
	}
	reported, _ := os.ReadFile(filepath.Join(dir, "status"))
	status, err := strconv.Atoi(strings.TrimSpace(string(reported)))
	if err != nil {
		console, _ := os.ReadFile(filepath.Join(dir, "console"))
		return 0, fmt.Errorf("the machine stopped before %s ended; its console:\n%s", command[0], console)
	}
	return status, nil
}

// prepare writes the kernel and the initial RAM file system into dir.
func prepare(ctx context.Context, dir string, command []string) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	options := image.Options{Cache: filepath.Join(cache, "holdfast", "lab"), Mirror: os.Getenv("HOLDFAST_MIRROR"), Say: say}
	kernel, err := image.BuildNetworkKernel(ctx, options)
	if err != nil {
		return err
	}
	workDir, err := os.Getwd()
	if err != nil {
		return err
	}
	script := filepath.Join(dir, "init")
	if err := os.WriteFile(script, []byte(initScript+runLine(workDir, os.Environ(), command)), 0o600); err != nil {
		return err
	}
	return kernel.Install(filepath.Join(dir, "kernel"), filepath.Join(dir, "ramdisk"), script, false)
}

// runLine returns the last line of init.sh, which runs the command.
func runLine(workDir string, environment, command []string) string {
	words := []string{"/usr/bin/env", "--ignore-environment", "--chdir", workDir}
	for _, variable := range environment {
		if passedOn.MatchString(variable) {
			words = append(words, variable)
		}
	}
	words = append(words, "HOLDFAST_REQUIRE_KERNEL=1") // see netns.Unsupported
	words = append(words, command...)
	for i, word := range words {
		words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return "run " + strings.Join(words, " ") + "\n"
}

// boot runs the machine until it stops. Like the lab's machines, it is emulated in software and so needs no privilege.
func boot(ctx context.Context, dir string) error {
	qemu := exec.CommandContext(ctx, "qemu-system-x86_64",
		"-nodefaults", "-display", "none", "-nic", "none", "-no-reboot",
		"-machine", "pc,accel=tcg", "-cpu", "Nehalem", "-smp", "2", "-m", "1536",
		"-kernel", "kernel", "-initrd", "ramdisk",
		// A fault in the kernel must fail the test. The other options save seconds of booting.
		"-append", "console=ttyS0 quiet panic=-1 oops=panic mitigations=off cryptomgr.notests no_timer_check tsc=reliable",
		"-virtfs", "local,path=/,mount_tag=outer,security_model=none,readonly=on,multidevs=remap",
		"-serial", "file:console", "-serial", "stdio", "-serial", "file:status")
	qemu.Dir, qemu.Stdout, qemu.Stderr = dir, os.Stdout, os.Stderr
	qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // so that it never outlives this program
	if err := qemu.Run(); err != nil {
		return fmt.Errorf("running QEMU, which \"make lab-deps\" installs: %w", err)
	}
	return nil
}
