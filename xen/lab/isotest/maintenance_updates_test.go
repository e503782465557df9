//go:build browser

package isotest

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

const (
	repository = testerAddress + ":8077"
	// repacked ends the version of the kernel package in that repository.
	repacked = "+repacked"
	kitName  = "kit.iso"
)

func outputOf(t *testing.T, name string, arguments ...string) string {
	t.Helper()
	var problems strings.Builder
	cmd := exec.Command(name, arguments...)
	cmd.Stderr = &problems
	output, err := cmd.Output()
	require.NoError(t, err, "%s: %s", name, problems.String())
	return strings.TrimSpace(string(output))
}

// serveKernel serves an apt repository that has the kernel of the installed image under a higher version, and returns that package's name.
func (s maintainedSite) serveKernel(t *testing.T) string {
	folder := t.TempDir()
	name := outputOf(t, "sh", "testdata/repack-kernel.sh", s.current.image, folder, repacked)
	listener, err := net.Listen("tcp", repository)
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, http.FileServer(http.Dir(folder)))
	return name
}

func (s *server) bootID(t *testing.T) string { return s.run(t, "cat /proc/sys/kernel/random/boot_id") }

// administer logs in to a page that stays open while members reboot.
func (s *server) administer(t *testing.T, route string) *tab {
	b := s.logIn(t, route)
	b.ExpectNetworkErrors("net::ERR_", "status of 503", "status of 504")
	return b
}

// awaitRollout waits until the rollout after an earlier one is complete, and logs its progress.
func (s maintainedSite) awaitRollout(t *testing.T, earlier rollout) {
	t.Helper()
	last, changed := earlier, time.Now()
	for last.ID == earlier.ID || last.State == "RUNNING" {
		time.Sleep(5 * time.Second)
		if now := s.status(t).Rollout; now.ID != "" && now != last {
			last, changed = now, time.Now()
			t.Log(changed.Format(time.TimeOnly), last.Summary)
		}
		require.Less(t, time.Since(changed), emulatedLimit, last.Summary)
	}
	require.Equal(t, "COMPLETE", last.State, last.Summary)
}

func (s maintainedSite) updateInConsole(t *testing.T, b *tab, values map[string]string) {
	earlier := s.status(t).Rollout
	b.Click("[data-action=update]")
	b.SeeText("dialog [name=kit]", values["kit"])
	b.completeDialog(values)
	s.awaitRollout(t, earlier)
	b.See("[data-rollout=COMPLETE]")
	b.Screenshot("installed-" + filepath.Base(t.Name()))
}

func (s maintainedSite) rollKernel(t *testing.T) {
	kernel := s.serveKernel(t)
	s.onBoth(t, func(t *testing.T, host *server) {
		host.run(t, fmt.Sprintf(`printf 'Types: deb\nURIs: http://%s\nSuites: ./\nTrusted: yes\n' >/etc/apt/sources.list.d/debian.sources`, repository))
	})
	boots := map[*server]string{s.a: s.a.bootID(t), s.b: s.b.bootID(t)}
	s.holdfast(t, "host show --refresh")
	require.Contains(t, s.holdfast(t, "host show a"), kernel)

	s.updateInConsole(t, s.a.administer(t, "#/updates"), nil)
	s.onBoth(t, func(t *testing.T, host *server) {
		require.NotEqual(t, boots[host], host.bootID(t))
		require.Contains(t, host.run(t, "dpkg --audit; dpkg-query -W "+kernel), repacked)
	})
}

func (s maintainedSite) uploadKit(t *testing.T) {
	require.FileExists(t, s.kit, "HOLDFAST_KIT names no installation image")
	file := filepath.Join(t.TempDir(), kitName)
	require.NoError(t, os.Symlink(s.kit, file))
	b := s.a.administer(t, "#/discs")
	b.See(`[data-action=upload]:enabled`)
	b.Do(chromedp.SetUploadFiles("#iso-file", []string{file}))
	ready := fmt.Sprintf(`[data-disc=%q][data-state=READY]`, kitName)
	require.Eventually(t, func() bool { return b.Count(ready) > 0 }, emulatedLimit, 5*time.Second)
}

// rollKit runs while the hosts reach no apt repository.
func (s maintainedSite) rollKit(t *testing.T) {
	b := s.a.administer(t, "#/updates")
	s.updateInConsole(t, b, map[string]string{"kit": kitName, "root-password": installedPassword})
	s.requireVersion(t, shellSite{image: s.kit}.extractPackage(t, "holdfast"))
}
