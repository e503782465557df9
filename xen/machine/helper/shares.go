//go:build linux

package helper

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// shareTimeout limits each program that talks to a file server, in the notation of timeout(1).
const shareTimeout = "25s"

var shareName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$`)

// mountShares leaves it to programs with a time limit to touch a mounted share, because even stat blocks while its server is dead.
func (m machine) mountShares(shares map[string]*v1.Share) (*v1.HelperResponse, error) {
	mounted, err := m.mountedShares()
	if err != nil {
		return nil, refusal{err}
	}
	names := slices.Collect(maps.Keys(shares))
	if !m.DryRun {
		names = append(names, mounted...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	failures := make([]error, len(names))
	var group sync.WaitGroup
	for i, name := range names {
		group.Go(func() {
			share, wanted := shares[name]
			switch {
			case !wanted:
				failures[i] = m.unmount(m.path(api.SharesFolder, name))
			case !shareName.MatchString(name):
				failures[i] = fmt.Errorf("%q cannot be the name of a share", name)
			case m.DryRun:
				if failures[i] = m.tryShare(share); failures[i] == nil {
					m.forgetRefusal(name) // the account may have been repaired on the server
				}
			default:
				failures[i] = m.keepMounted(name, share, slices.Contains(mounted, name))
			}
		})
	}
	group.Wait()
	response := &v1.HelperResponse{Errors: map[string]string{}}
	for i, err := range failures {
		if err != nil {
			response.Errors[printable(names[i])] = printable(err.Error())
		}
	}
	if len(response.Errors) == 0 {
		response.Text = m.tense("The shares are mounted.", "It can mount the shares, and write to them.")
	}
	return response, nil
}

// mountedShares returns the names of the mount points in the folder for shares. See proc_pid_mountinfo(5).
func (m machine) mountedShares() (names []string, err error) {
	table, err := os.ReadFile(m.path("/proc/self/mountinfo"))
	if err != nil {
		return nil, err
	}
	folder := m.path(api.SharesFolder)
	if resolved, err := filepath.EvalSymlinks(folder); err == nil {
		folder = resolved
	}
	const mountPointField = 4
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) <= mountPointField {
			continue
		}
		// The kernel escapes white space in octal, as Go does.
		if point, err := strconv.Unquote(`"` + fields[mountPointField] + `"`); err == nil && filepath.Dir(point) == folder {
			names = append(names, filepath.Base(point))
		}
	}
	return names, nil
}

func (m machine) keepMounted(name string, share *v1.Share, mounted bool) error {
	point, record := m.path(api.SharesFolder, name), m.path(runFolder, "share-"+name)
	digest := fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", share.GetAddress(), share.GetUser(), share.GetPassword())))
	how, err := parseShare(share)
	if err != nil {
		return err
	}
	if mounted && contents(record) == digest && !m.isStale(point) {
		return nil
	}
	if mounted {
		if err := m.unmount(point); err != nil {
			return err
		}
	}
	if err := m.recentRefusal(name, digest); err != nil {
		return err
	}
	if err := os.WriteFile(record, []byte(digest), 0o600); err != nil {
		return err
	}
	err = m.mount(how, point)
	if errors.As(err, new(passwordError)) {
		return m.noteRefusal(name, digest, err)
	}
	return err
}

// mountLost matches the errors of a mount whose folder was exported anew, or whose SMB session cannot be set up again. The kernel
// says "Host is down" for a refused password too, and sends that again every few seconds for as long as the share is mounted.
var mountLost = regexp.MustCompile(`Stale file handle|Host is down|Key has (expired|been revoked)`)

// isStale reports whether a share has to be mounted anew. That repairs it, or shows the cause.
func (m machine) isStale(point string) bool {
	err := m.runBriefly("stat", "--file-system", point)
	return err != nil && mountLost.MatchString(err.Error())
}

func (m machine) tryShare(share *v1.Share) error {
	how, err := parseShare(share)
	if err != nil {
		return err
	}
	point := m.path(runFolder, "trial-"+rand.Text())
	if err := m.mount(how, point); err != nil {
		return err
	}
	file := filepath.Join(point, ".holdfast-trial-"+rand.Text())
	err = m.runBriefly("dd", "if=/dev/zero", "of="+file, "bs=4096", "count=1", "conv=excl,fsync", "status=none")
	if removal := m.runBriefly("rm", "-f", file); err == nil {
		err = removal
	}
	if err != nil {
		err = how.explainWrite(err)
	}
	return errors.Join(err, m.unmount(point))
}

// mount leaves no mount point after a failure, so that backups cannot fill the system disk instead.
func (m machine) mount(how shareMount, point string) error {
	options := how.options
	if how.credentials != "" {
		file := m.path(runFolder, "credentials-"+rand.Text())
		defer os.Remove(file) // the kernel remembers them
		if err := os.WriteFile(file, []byte(how.credentials), 0o600); err != nil {
			return err
		}
		options += ",credentials=" + file
	}
	if err := os.MkdirAll(point, 0o755); err != nil {
		return err
	}
	if err := m.runBriefly("mount", "-t", how.kind, "-o", options, how.address, point); err != nil {
		_ = os.Remove(point) // it stays if someone has put files there
		if how.credentials != "" && passwordRefused.MatchString(lastMessages(err)) {
			return passwordError{how.explainMount(err)}
		}
		return how.explainMount(err)
	}
	return nil
}

// unmount neither looks at the mount point nor asks the server. It removes the mount point, if that is empty.
func (m machine) unmount(point string) error {
	if err := m.runBriefly("umount", "--lazy", "--no-canonicalize", "--internal-only", point); err != nil {
		return fmt.Errorf("%s cannot be unmounted: %s", point, lastMessages(err))
	}
	_ = os.Remove(point)
	return nil
}

// runBriefly kills a program, with its children, when its time is over.
func (m machine) runBriefly(name string, args ...string) error {
	return m.Run.Do("timeout", append([]string{"--kill-after=3s", shareTimeout, name}, args...)...)
}
