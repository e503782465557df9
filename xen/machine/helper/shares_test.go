//go:build linux

package helper

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/program"
)

// newClient returns a fixture that mounts a tmpfs for each share, and the credentials that it has been given.
func newClient(t *testing.T) (*fixture, *[]string) {
	f := newFixture(t)
	f.mountSmall("/mnt", "1M")
	f.mountSmall("/run", "1M")
	require.NoError(t, os.Symlink("/proc/self", f.path("/proc/self")))
	for _, name := range []string{"umount", "dd", "rm", "stat"} {
		f.programs[name] = func(_ string, args []string) (string, error) { return program.Exec("", name, args...) }
	}
	var credentials []string
	f.programs["mount"] = func(_ string, args []string) (string, error) {
		options, address, point := args[3], args[4], args[5]
		if _, file, has := strings.Cut(options, "credentials="); has {
			if info, err := os.Stat(file); err == nil && info.Mode() == 0o600 {
				credentials = append(credentials, contents(file))
			}
		}
		switch address {
		case "dead:/backups":
			return "", failure(124, "")
		case "nas:/read-only":
			return "", unix.Mount("tmpfs", point, "tmpfs", unix.MS_RDONLY, "")
		}
		return "", unix.Mount("tmpfs", point, "tmpfs", 0, "")
	}
	return f, &credentials
}

func TestMountShares(t *testing.T) {
	f, credentials := newClient(t)
	const request = `{"mount": {"shares": {"smb": {"address": "//nas/my backups/a", "user": "CORP\\ann", "password": %q},
		"nfs": {"address": "nas:/backups"}, "dead": {"address": "dead:/backups"}, "../up": {"address": "nas:/backups"}}}}`
	const password = ` se,cret= "'\ `
	failures := f.done(request, password).Errors
	require.Len(t, failures, 2)
	require.Contains(t, failures["dead"], "unreachable")
	require.Contains(t, failures["../up"], "cannot be the name")
	require.NoDirExists(t, f.path(api.SharesFolder, "dead"))
	require.Equal(t, []string{"username=ann\npassword=" + password + "\ndomain=CORP\n"}, *credentials)
	require.NotContains(t, f.called(), "cret")
	require.Empty(t, f.glob(runFolder+"/credentials*"))

	f.done(request, password)
	mounts := regexp.MustCompile(`(?m)^u?mount .*`).FindAllString(f.called(), -1)
	require.Len(t, mounts, 1, "the others are mounted")
	require.Contains(t, mounts[0], " dead:/backups ")
	f.done(request, "another")
	require.Len(t, *credentials, 2)
	mounted, err := f.mountedShares()
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"nfs", "smb"}, mounted)

	require.Empty(t, f.done(`{"mount": {}}`).Errors)
	require.Empty(t, f.glob(api.SharesFolder+"/*"))
}

func TestStaleShareIsMountedAgain(t *testing.T) {
	f, _ := newClient(t)
	isMountedAfter := func(answer error) bool {
		f.programs["stat"] = func(string, []string) (string, error) { return "", answer }
		require.Empty(t, f.done(`{"mount": {"shares": {"nfs": {"address": "nas:/backups"}}}}`).Errors)
		return strings.Contains(f.called(), "mount -t nfs")
	}
	require.True(t, isMountedAfter(nil))
	require.False(t, isMountedAfter(nil))
	require.False(t, isMountedAfter(failure(124, "")), "the server is dead")
	require.True(t, isMountedAfter(failure(1, "stat: cannot read file system information for '/mnt/holdfast/nfs': Stale file handle")))
	f.done(`{"mount": {}}`)
}

func TestRefusedPasswordRests(t *testing.T) {
	f, _ := newClient(t)
	accept := f.programs["mount"]
	f.programs["mount"] = func(string, []string) (string, error) { return "", failure(32, "mount error(13): Permission denied") }
	const request = `{"dryRun": %t, "mount": {"shares": {"nas": {"address": "//nas/a", "user": "ann", "password": %q}}}}`
	isSent := func(password string) bool {
		require.Regexp(t, "password is wrong.*once an hour", f.done(request, false, password).Errors["nas"])
		return f.called() != ""
	}
	require.True(t, isSent("first"))
	require.False(t, isSent("first"))
	require.True(t, isSent("second"))
	require.NotContains(t, contents(f.refusalFile("nas")), "second")
	require.NoError(t, os.Chtimes(f.refusalFile("nas"), time.Time{}, time.Now().Add(-refusalRest)))
	require.True(t, isSent("second"))
	require.False(t, isSent("second"))

	f.programs["mount"] = accept
	require.Empty(t, f.done(request, true, "second").Errors)
	require.Empty(t, f.done(request, false, "second").Errors, "a trial has shown that it works now")
	f.done(`{"mount": {}}`)
}

func TestPasswordChangesWhileMounted(t *testing.T) {
	f, _ := newClient(t)
	const request = `{"mount": {"shares": {"nas": {"address": "//nas/a", "user": "ann", "password": "old"}}}}`
	require.Empty(t, f.done(request).Errors)
	f.programs["stat"] = func(string, []string) (string, error) {
		return "", failure(1, "stat: cannot read file system information for '/mnt/holdfast/nas': Host is down")
	}
	f.programs["mount"] = func(string, []string) (string, error) { return "", failure(32, "mount error(13): Permission denied") }
	require.Contains(t, f.done(request).Errors["nas"], "password is wrong")
	require.NoDirExists(t, f.path(api.SharesFolder, "nas"), "while it is mounted, the kernel keeps sending the password")
	f.called()
	require.Contains(t, f.done(request).Errors["nas"], "password is wrong")
	require.Empty(t, f.called())
}

func TestTryShares(t *testing.T) {
	f, _ := newClient(t)
	f.done(`{"mount": {"shares": {"old": {"address": "nas:/old"}}}}`)
	response := f.done(`{"dryRun": true, "mount": {"shares": {"a": {"address": "//nas/a"}, "b": {"address": "nas:/read-only"}}}}`)
	require.Equal(t, map[string]string{"b": "nas:/read-only cannot be written to: the share is read-only"}, response.Errors)
	require.Empty(t, f.glob(runFolder+"/trial*"))
	require.Equal(t, []string{f.path(api.SharesFolder, "old")}, f.glob(api.SharesFolder+"/*"))
}

func TestParseShare(t *testing.T) {
	for _, good := range []*v1.Share{
		{Address: "nas:/"}, {Address: "[2001:db8::1]:/a/b/"}, {Address: "//nas.example/Büro$/a b/", User: "ann@corp.example"},
	} {
		_, err := parseShare(good)
		require.NoError(t, err, good)
	}
	for _, bad := range []*v1.Share{
		nil, {Address: "-o:/a"}, {Address: "/dev/sda"}, {Address: "//nas"}, {Address: "//nas/a,uid=1"}, {Address: "nas:/a\n"}, {Address: "//nas/a/../b"},
		{Address: "nas:/a", User: "ann"}, {Address: "//nas/a", Password: "secret"}, {Address: "//nas/a", User: "ann,uid=1"},
		{Address: "//nas/a", User: "ann\n"}, {Address: "//nas/a", User: "ann", Password: "secret\ndomain=x"},
	} {
		_, err := parseShare(bad)
		require.Error(t, err, bad)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestShareErrors(t *testing.T) {
	share := shareMount{kind: "nfs", address: "nas:/a"}
	for message, cause := range map[string]string{
		"mount error(13): Permission denied\nRefer to the mount.cifs(8) manual page":           `password is wrong.*denied\)$`,
		"mount error(2): No such file or directory":                                            "no such share",
		"mount error(113): could not connect to 192.0.2.1Unable to find suitable address.":     "unreachable",
		"mount.nfs: access denied by server while mounting nas:/a":                             "does not export",
		"mount.nfs: Failed to resolve server nas: Name or service not known":                   "name is not known",
		"mount.nfs: mounting nas:/a failed, reason given by server: No such file or directory": "no such share",
	} {
		require.Regexp(t, cause, share.explainMount(failure(32, message)).Error())
	}
	require.ErrorContains(t, share.explainWrite(failure(1, "dd: failed to open 'a': Permission denied")), "squashes root")
}
