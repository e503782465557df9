package toolstack

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/xlcfg"
)

// Claim ends the xl process that watches over a domain, as create, restore and migrate leave one behind. It would boot the guest anew behind Holdfast's
// back when that reboots, and destroy it when it crashed. A domain that nobody watches over is no error.
func (x XL) Claim(name string) error {
	d, found, err := x.Find(name)
	if err != nil || !found {
		return err
	}
	processes, err := watchers("/proc", name, d)
	for _, process := range processes {
		if e := syscall.Kill(process, syscall.SIGTERM); e != nil && e != syscall.ESRCH {
			err = errors.Join(err, fmt.Errorf("%w: stop the xl monitor of %s, process %d: %w", ErrTool, name, process, e))
		}
	}
	return err
}

// watchers returns the xl processes that watch over a domain. proc is where procfs is mounted.
func watchers(proc, name string, d hypercall.Domain) (found []int, err error) {
	entries, err := os.ReadDir(proc)
	for _, entry := range entries {
		folder := filepath.Join(proc, entry.Name())
		if process, e := strconv.Atoi(entry.Name()); e == nil && linked(folder+"/exe") == "xl" && watches(folder, name, d) {
			found = append(found, process)
		}
	}
	return found, err
}

// linked returns the name of the file behind a link of procfs, even if an upgrade or logrotate has deleted it.
func linked(link string) string {
	target, _ := os.Readlink(link) // the process has ended, or is a kernel thread
	return filepath.Base(strings.TrimSuffix(target, " (deleted)"))
}

// watches reports whether the xl process with a folder in procfs watches over a domain. What it has logged decides, because a domain keeps its number when
// it is renamed. If the log was emptied, its name has to do; a process in the foreground has none.
func watches(folder, name string, d hypercall.Domain) bool {
	log := folder + "/fd/2"
	if watched, logged := lastWatched(log, filepath.Base(folder)); logged {
		return watched == d
	}
	if match := logName.FindStringSubmatch(linked(log)); match != nil {
		return match[1] == name
	}
	return createsInForeground(folder) == name
}

var (
	// logName is that of a watcher's log. The guest has another name while it migrates in, and logs are rotated.
	logName = regexp.MustCompile(`^xl-(.+?)(?:--incoming)?\.log(?:[.-][0-9]+)?$`)
	// waiting is what a watcher logs for each domain, also for the new one after a reboot: create_domain in Xen's tools/xl/xl_vmcontrol.c.
	waiting = regexp.MustCompile(`Waiting for domain .* \(domid ([0-9]+)\) to die \[pid ([0-9]+)\]`)
)

// lastWatched returns the domain that a process named last in its log.
func lastWatched(log, process string) (d hypercall.Domain, logged bool) {
	for _, match := range waiting.FindAllStringSubmatch(tail(log), -1) {
		if n, err := strconv.ParseUint(match[1], 10, 16); err == nil && match[2] == process {
			d, logged = hypercall.Domain(n), true
		}
	}
	return d, logged
}

// tailBytes is how much of a file tail reads at most.
const tailBytes = 1 << 20

// tail returns the end of a regular file. It returns nothing for a terminal or a pipe, where reading would wait, or take somebody's input.
func tail(path string) string {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-tailBytes), tailBytes)) // what was read may do
	return string(text)
}

// createsInForeground returns the name of the guest of "xl create -F FILE [KEY=VALUE…]", or nothing for another command.
func createsInForeground(folder string) string {
	line, _ := os.ReadFile(folder + "/cmdline") // the process has ended
	args := strings.Split(string(line), "\x00")
	at := slices.Index(args, "create")
	foreground := func(arg string) bool {
		return strings.HasPrefix(arg, "-") && strings.Contains(arg, "F") && !strings.Contains(arg, "=")
	}
	if at < 0 || !slices.ContainsFunc(args, foreground) {
		return ""
	}
	var file, overrides string
	for _, arg := range args[at+1:] {
		switch arg = strings.TrimPrefix(arg, "--defconfig="); {
		case strings.HasPrefix(arg, "-") || arg == "":
		case strings.Contains(arg, "="):
			overrides += "\n" + arg
		case filepath.IsAbs(arg):
			file = tail(arg)
		default:
			file = tail(folder + "/cwd/" + arg)
		}
	}
	c, _ := xlcfg.Parse(file + overrides) // without a configuration there is no name
	return c.Text("name")
}
