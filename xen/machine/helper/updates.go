//go:build linux

package helper

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
)

const (
	// refreshedFile has the time of the last successful refresh, as in RFC 3339.
	refreshedFile = "/var/cache/holdfast-helper/refreshed"
	// refreshProblemFile is in /run, because the problem may be a full disk.
	refreshProblemFile = runFolder + "/refresh-problem"
	// updatesFile has a line from packagesRevision, and then a Machine with the updates at that time.
	updatesFile = runFolder + "/updates"
)

var sourceAnswered = regexp.MustCompile(`(?m)^(Hit|Get):`)

func (m machine) refresh() (string, error) {
	if m.DryRun {
		return "It would fetch the lists of packages.", nil
	}
	if err := m.fetchLists(); err != nil {
		return "", err
	}
	_, err := m.pendingUpdates(false) // so that the next description is quick
	return "It has fetched the lists of packages.", err
}

// fetchLists fails if any source does, because that may be the one with the security updates.
func (m machine) fetchLists() error {
	output, err := apt{machine: m}.get("--error-on=any", "update")
	if err == nil && !sourceAnswered.MatchString(output) {
		err = errors.New("it has no apt sources")
	}
	if err != nil {
		err = refuse("the lists of packages cannot be fetched (%w). Without internet, upload a newer installation image as the kit", err)
		m.Write(refreshProblemFile, err.Error())
		return err
	}
	m.Remove(refreshProblemFile)
	m.Write(refreshedFile, time.Now().UTC().Format(time.RFC3339))
	return m.Err()
}

func (m machine) describeUpdates(description *v1.Machine) (err error) {
	if refreshed, err := time.Parse(time.RFC3339, m.Read(refreshedFile)); err == nil {
		description.Refreshed = timestamppb.New(refreshed)
	}
	description.RefreshProblem = m.Read(refreshProblemFile)
	description.Updates, err = m.pendingUpdates(m.isLocked(packagesLock))
	if err != nil && description.RefreshProblem == "" {
		// Otherwise the machine would seem to be up to date.
		description.RefreshProblem = "apt cannot list the updates: " + err.Error()
	}
	return err
}

func (m machine) isLocked(name string) bool {
	lock, err := m.lock(name, unix.LOCK_SH|unix.LOCK_NB)
	if err == nil {
		_ = lock.Close() // nothing was written
	}
	return err != nil
}

// pendingUpdates caches apt's answer, which takes seconds. While a job changes the packages, an outdated answer has to do.
func (m machine) pendingUpdates(acceptOutdated bool) ([]*v1.PackageUpdate, error) {
	revision := m.packagesRevision()
	cached := &v1.Machine{}
	cachedRevision, text, _ := strings.Cut(contents(m.path(updatesFile)), "\n")
	if protojson.Unmarshal([]byte(text), cached) == nil && (cachedRevision == revision || acceptOutdated) {
		return cached.Updates, nil
	}
	p, err := apt{machine: m}.simulate()
	if err != nil {
		return nil, err
	}
	encoded, err := protojson.Marshal(&v1.Machine{Updates: p.updates})
	if err != nil {
		return nil, err
	}
	return p.updates, member.ReplaceFile(m.path(updatesFile), fmt.Appendf(nil, "%s\n%s", revision, encoded), 0o600)
}

// packagesRevision changes when a package is installed, or a list is replaced.
func (m machine) packagesRevision() string {
	var times []int64
	for _, name := range []string{"/var/lib/dpkg/status", "/var/lib/apt/lists"} {
		if info, err := os.Stat(m.path(name)); err == nil {
			times = append(times, info.ModTime().UnixNano())
		}
	}
	return fmt.Sprint(times)
}
