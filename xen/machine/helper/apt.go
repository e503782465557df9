//go:build linux

package helper

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

// aptPatience is how long a job waits for another user of apt or dpkg.
const aptPatience = 10 * time.Minute

var (
	// keepConfiguration makes dpkg keep a file that the administrator has changed, instead of asking.
	keepConfiguration = []string{"--force-confdef", "--force-confold"}
	// installLine is from a simulation: Inst NAME [INSTALLED] (AVAILABLE ORIGIN:VERSION/SUITE, … [ARCHITECTURE])
	installLine  = regexp.MustCompile(`(?m)^Inst (\S+) (?:\[(\S+)\] )?\((\S+) ([^)]*)\)`)
	removalLine  = regexp.MustCompile(`(?m)^(?:Remv|Purg) (\S+)`)
	vitalPackage = regexp.MustCompile(`^(holdfast|xen-(system|hypervisor|utils)|qemu-system-xen)`)
)

// apt runs apt with one set of sources.
type apt struct {
	machine
	options []string // those that select the sources; none: the machine's own
	wanted  []string // packages to install besides the updates
}

func (a apt) get(args ...string) (string, error) {
	common := []string{
		"--quiet", "--yes", "-o", "Dpkg::Use-Pty=0", "-o", "Acquire::Retries=1", "-o", "Acquire::http::Timeout=30",
		"-o", fmt.Sprintf("DPkg::Lock::Timeout=%.0f", aptPatience.Seconds()),
	}
	for _, option := range keepConfiguration {
		common = append(common, "-o", "Dpkg::Options::="+option)
	}
	for start := time.Now(); ; time.Sleep(time.Second) {
		output, err := a.Run("", "apt-get", slices.Concat(common, a.options, args)...)
		if err == nil {
			return output, nil
		}
		// apt waits for the lock of dpkg, but not for those of its lists and its cache.
		if !strings.Contains(err.Error(), "Could not get lock") || time.Since(start) > aptPatience {
			return output, errors.New(lastMessages(err))
		}
	}
}

// upgrade also repairs the dependencies that an interrupted installation has left broken.
func (a apt) upgrade(options ...string) (string, error) {
	return a.get(slices.Concat(options, []string{"--fix-broken", "--no-install-recommends", "dist-upgrade"}, a.wanted)...)
}

// plan is what an upgrade would do.
type plan struct {
	updates  []*v1.PackageUpdate
	removals []string
}

// simulate takes no lock.
func (a apt) simulate() (plan, error) {
	output, err := a.upgrade("--simulate")
	if err != nil {
		return plan{}, err
	}
	var p plan
	for _, match := range installLine.FindAllStringSubmatch(output, -1) {
		security := strings.Contains(strings.ToLower(match[4]), "-security")
		p.updates = append(p.updates, &v1.PackageUpdate{Name: match[1], Installed: match[2], Available: match[3], Security: security})
	}
	for _, match := range removalLine.FindAllStringSubmatch(output, -1) {
		p.removals = append(p.removals, match[1])
	}
	return p, nil
}

// knownPackage is an entry of dpkg's database.
type knownPackage struct {
	bytes      uint64
	unfinished bool // dpkg was interrupted, or a script has failed
}

func (m machine) knownPackages() (map[string]knownPackage, error) {
	output, err := m.Run("", "dpkg-query", "--show", "--showformat", "${Package} ${db:Status-Status} 0${Installed-Size}\n")
	if err != nil {
		return nil, err
	}
	packages := map[string]knownPackage{}
	for line := range strings.Lines(output) {
		if fields := strings.Fields(line); len(fields) == 3 && fields[1] != "not-installed" && fields[1] != "config-files" {
			unfinished := fields[1] != "installed"
			packages[fields[0]] = knownPackage{bytes: number(fields[2]) << 10, unfinished: unfinished}
		}
	}
	return packages, nil
}

// paragraphs parses a file such as Packages or Release, without the fields' continuation lines. See deb822(5).
func paragraphs(text string) (all []map[string]string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		fields := map[string]string{}
		for line := range strings.Lines(paragraph) {
			if name, value, found := strings.Cut(line, ":"); found && !strings.HasPrefix(line, " ") {
				fields[name] = strings.TrimSpace(value)
			}
		}
		if len(fields) > 0 {
			all = append(all, fields)
		}
	}
	return all
}

// number returns 0 for a size that a package does not declare.
func number(text string) uint64 {
	value, _ := strconv.ParseUint(text, 10, 64)
	return value
}
