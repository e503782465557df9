package operate

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

// nut is Debian's NUT with its dummy driver, configured as docs/operations.md says. Only the paths differ. It never runs as root, so it
// can neither shut this machine down nor write to /run.
//
// The pool's virtual time stands still while the test waits for a process.
type nut struct {
	t        *testing.T
	folder   string
	address  string
	manual   string
	user     *user.User
	services map[string]*exec.Cmd
}

// nutServices are the programs behind Debian's units.
var nutServices = map[string]string{
	"nut-driver":  `/lib/nut/dummy-ups -F -u "$USER" -a ups -i 1`,
	"nut-server":  `/lib/nut/upsd -F -u "$USER"`,
	"nut-monitor": "/lib/nut/upsmon -F -p",
}

func startNUT(t *testing.T) *nut {
	if testing.Short() {
		t.Skip("NUT takes seconds to notice an outage")
	}
	for _, command := range nutServices {
		daemontest.Program(t, strings.Fields(command)[0])
	}
	folder, err := os.MkdirTemp("", "nut") // another user could not enter t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(folder)) })
	page, err := os.ReadFile("../../../docs/operations.md")
	require.NoError(t, err)
	n := &nut{t: t, folder: folder, address: daemontest.FreeAddress(t), services: map[string]*exec.Cmd{}}
	n.manual = strings.NewReplacer("/usr/bin/", folder+"/", "/sbin/", folder+"/", "/etc/", folder+"/").Replace(string(page))
	n.user, err = user.Current()
	if os.Geteuid() == 0 {
		n.user, err = user.Lookup("nobody")
	}
	require.NoError(t, err)
	require.NoError(t, os.Chown(folder, n.number(n.user.Uid), -1))

	n.write("ups.conf", "[ups]\ndriver = dummy-ups\nport = ups.seq\n"+n.quoted("(?s)```\n(ignorelb.*?)```"))
	n.write("upsd.conf", "LISTEN "+strings.Replace(n.address, ":", " ", 1))
	n.write("upsd.users", "[monitor]\npassword = test\nupsmon primary")
	n.write("upsmon.conf", fmt.Sprintf("MONITOR ups@%s 1 monitor test primary\nPOWERDOWNFLAG %s/killpower\n"+
		"POLLFREQ 1\nPOLLFREQALERT 1\nFINALDELAY 0\n%s", n.address, folder, n.quoted(`(?m)^(SHUTDOWNCMD .*)`)))
	for _, program := range []string{"shutdown", "systemctl", "wall"} {
		n.write(program, "#!/bin/sh\ncat >/dev/null; echo \"$@\" >$0.called")
	}
	// The pool's sockets are in memory, so the test runs the command line on behalf of this script.
	n.write("holdfast", "#!/bin/sh\necho \"$@\" >$0.called; until [ -s exit-code ]; do sleep 0.05; done; exit $(cat exit-code)")
	t.Cleanup(func() {
		for name := range n.services {
			n.stop(name)
		}
	})
	n.setUPS("OL", 3600)
	n.restart("nut-driver")
	n.await("test -S dummy-ups-ups")
	n.restart("nut-server", "nut-monitor")
	return n
}

func (n *nut) number(text string) int {
	number, err := strconv.Atoi(text)
	require.NoError(n.t, err)
	return number
}

func (n *nut) quoted(pattern string) string {
	found := regexp.MustCompile(pattern).FindStringSubmatch(n.manual)
	require.NotNil(n.t, found, "the page has no %s", pattern)
	return found[1]
}

func (n *nut) write(name, text string) {
	n.shell(`printf '%s\n' "$1" >new; chmod 700 new; mv new "$0"`, name, text)
}

func (n *nut) command(script string, args ...string) *exec.Cmd {
	cmd := exec.Command("/bin/sh", append([]string{"-ec", script}, args...)...)
	cmd.Dir = n.folder
	cmd.Env = []string{
		"PATH=" + n.folder + ":/usr/bin:/bin", "USER=" + n.user.Username,
		"NUT_CONFPATH=" + n.folder, "NUT_STATEPATH=" + n.folder, "NUT_ALTPIDPATH=" + n.folder,
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(n.number(n.user.Uid)), Gid: uint32(n.number(n.user.Gid))}
	}
	return cmd
}

func (n *nut) shell(script string, args ...string) string {
	n.t.Helper()
	out, err := n.command(script, args...).CombinedOutput()
	require.NoError(n.t, err, "%s: %s", script, out)
	return strings.TrimSpace(string(out))
}

func (n *nut) await(condition string) {
	n.t.Helper()
	n.shell("for i in $(seq 600); do if " + condition + "; then exit; fi; sleep 0.1; done; cat log; exit 1")
}

func (n *nut) awaitStatus(pattern string) {
	n.await("upsc ups@" + n.address + " ups.status 2>/dev/null | grep -qx '" + pattern + "'")
}

func (n *nut) setUPS(status string, runtimeSeconds int) {
	n.write("ups.seq", fmt.Sprintf("battery.runtime: %d\nups.status: %s", runtimeSeconds, status))
}

func (n *nut) stop(service string) {
	if cmd := n.services[service]; cmd != nil && cmd.ProcessState == nil {
		require.NoError(n.t, syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM))
		_ = cmd.Wait() // it may report the signal
	}
}

func (n *nut) restart(services ...string) {
	for _, name := range services {
		n.stop(name)
		cmd := n.command("exec " + nutServices[name] + " >>log 2>&1")
		require.NoError(n.t, cmd.Start())
		n.services[name] = cmd
		if name == "nut-server" {
			n.awaitStatus("OL")
		}
	}
}

// outage drains the battery below the manual's threshold, and starts the command that NUT then gives on a host. The function that it
// returns waits for the end of SHUTDOWNCMD, and reports whether the fallback has run.
func (n *nut) outage(host *daemontest.Member) (fellBack func() bool) {
	n.shell("rm -f exit-code holdfast.called")
	n.setUPS("OB", 800)
	n.await("test -s holdfast.called")
	args, exitCode := strings.Fields(n.shell("cat holdfast.called")), make(chan int, 1)
	go func() {
		_, code := run(n.t.Context(), io.Discard, host.Socket, args...)
		exitCode <- code
	}()
	return func() bool {
		n.write("exit-code", strconv.Itoa(<-exitCode))
		require.NoError(n.t, n.services["nut-monitor"].Wait())
		_, err := os.Stat(filepath.Join(n.folder, "shutdown.called"))
		return err == nil
	}
}

// cutsPowerAtHalt asks what Debian's shutdown hook asks.
func (n *nut) cutsPowerAtHalt() bool { return n.command("/lib/nut/upsmon -K").Run() == nil }

func TestNUTPowersThePoolDown(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		n, s := startNUT(t), startSite(t)
		fellBack := n.outage(s.A)
		require.False(t, fellBack())
		time.Sleep(30 * time.Second)
		require.Empty(t, s.requests[s.A], "its halt would cut the power of b")
		s.awaitPowerOff(15*time.Second, s.B, s.A)
		require.Zero(t, s.guestsAt)
		require.True(t, n.cutsPowerAtHalt())
		s.boot(s.A, s.B)
		s.requireBack("db", "app", "web")
	})
}

func TestNUTAfterACancelledPowerDown(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		n, s := startNUT(t), startSite(t)
		s.A.Host.Fail(inmemory.Ending, 1000)
		fellBack := n.outage(s.A)
		time.Sleep(5 * time.Second)
		n.setUPS("OL", 3600)
		s.must("power-down", "--cancel")
		require.False(t, fellBack())
		s.A.Host.Fail(inmemory.Ending, 0)
		s.requireBack("db", "app", "web")

		n.awaitStatus("FSD OL")
		require.True(t, n.cutsPowerAtHalt(), "the manual warns of that")
		n.shell(strings.ReplaceAll(n.quoted("(?s)reset NUT.*?```\n(.*?)```"), "a$ ", ""))
		n.restart(strings.Fields(strings.TrimPrefix(n.shell("cat systemctl.called"), "restart"))...)
		require.False(t, n.cutsPowerAtHalt())

		// NUT watches again. This time the pool has no quorum.
		s.B.PowerOff()
		s.W.PowerOff()
		time.Sleep(10 * time.Second)
		fellBack = n.outage(s.A)
		require.True(t, fellBack())
	})
}
