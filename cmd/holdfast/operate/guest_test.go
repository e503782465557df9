package operate

import (
	"bytes"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/testbed/daemontest"
)

// The disk of the guest db in these tests has diskBlocks blocks, each filled with one letter.
const (
	blockBytes = 4096
	diskBlocks = 512
)

// blocks counts the blocks of a disk by their letter.
type blocks map[string]int

// diskGuest is a pool with the guest db, which a has taken in with a disk of the letter A.
type diskGuest struct {
	*daemontest.Pool
	t             *testing.T
	image, config string
}

func newDiskGuest(t *testing.T, p *daemontest.Pool, level string) *diskGuest {
	g := &diskGuest{Pool: p, t: t, image: p.A.Image("db"), config: filepath.Join(t.TempDir(), "db.cfg")}
	g.fill(g.image, "A", diskBlocks)
	require.NoError(t, os.WriteFile(g.config, fmt.Appendf(nil, "name = 'db'\ntype = 'pvh'\nmemory = 1\ndisk = [ '%s,raw,xvda,rw' ]\n", g.image), 0o600))
	succeeds(t, p.A, "protect", "db", level, "--from", g.config, "--boot", "--when-ready")
	return g
}

// number returns the VM's number in the pool.
func (g *diskGuest) number() model.VMID {
	head, err := disk.Place{Folder: g.A.Copies("db")}.Found()
	require.NoError(g.t, err)
	return head.VM
}

// copyOn returns the file with a host's copy.
func (g *diskGuest) copyOn(m *daemontest.Member) string {
	if m == g.A {
		return g.image
	}
	return filepath.Join(m.Copies("db"), "data")
}

// fill writes the first blocks of a file from dom0.
func (g *diskGuest) fill(path, letter string, n int) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	require.NoError(g.t, err)
	_, err = f.Write(bytes.Repeat([]byte(letter), n*blockBytes))
	require.NoError(g.t, err)
	require.NoError(g.t, f.Close())
}

func (g *diskGuest) dial(on *daemontest.Member) *nbdtest.Client {
	c, err := daemontest.DialDisk(on.Disk("db"))
	require.NoError(g.t, err)
	return c
}

// writes has the guest write its first blocks.
func (g *diskGuest) writes(on *daemontest.Member, letter string, n int) {
	c := g.dial(on)
	defer c.Close()
	require.NoError(g.t, c.Write(0, bytes.Repeat([]byte(letter), n*blockBytes)))
	require.NoError(g.t, c.Flush())
}

// reads returns what the guest sees.
func (g *diskGuest) reads(on *daemontest.Member) blocks {
	c, data := g.dial(on), make([]byte, diskBlocks*blockBytes)
	defer c.Close()
	require.NoError(g.t, c.Read(0, data))
	return countBlocks(data)
}

// holds returns what a file has.
func (g *diskGuest) holds(path string) blocks {
	data, err := os.ReadFile(path)
	require.NoError(g.t, err)
	return countBlocks(data)
}

func countBlocks(data []byte) blocks {
	found := blocks{}
	for at := 0; at < len(data); at += blockBytes {
		found[string(data[at])]++
	}
	return found
}

// serves demands that the guest runs on a host with that content, and that both copies come to have it.
func (g *diskGuest) serves(on *daemontest.Member, want blocks) {
	g.t.Helper()
	on.Await(func(s *v1.StatusResponse) bool {
		v := find(s, "db")
		return v.State == v1.VM_REDUNDANT && len(v.ChangedOn) == 0 && v.RunsOn == on.Name()
	})
	require.Equal(g.t, want, g.reads(on))
	require.Equal(g.t, want, g.holds(g.copyOn(g.A)), "on a")
	require.Equal(g.t, want, g.holds(g.copyOn(g.B)), "on b")
}

// succeeds runs a command that must succeed, and returns its output.
func succeeds(t *testing.T, at *daemontest.Member, args ...string) string {
	t.Helper()
	out, errs, code := holdfast(t, at.Socket, args...)
	require.Zero(t, code, errs)
	return out
}

// isRefused runs a command that must be refused, and returns why.
func isRefused(t *testing.T, at *daemontest.Member, args ...string) string {
	t.Helper()
	_, errs, code := holdfast(t, at.Socket, args...)
	require.Equal(t, exitRefused, code, errs)
	return errs
}

// restart restarts daemons, and waits until each hears all members again.
func restart(members ...*daemontest.Member) {
	for _, m := range members {
		m.Stop()
		m.Start()
		hearsAll(m)
	}
}

func hearsAll(m *daemontest.Member) {
	m.Await(func(s *v1.StatusResponse) bool {
		for _, other := range s.Members {
			if other.State == v1.Member_SILENT {
				return false
			}
		}
		return s.Majority
	})
}

// awaitEvent waits until a member's events have a text.
func awaitEvent(t *testing.T, at *daemontest.Member, text string) {
	t.Helper()
	require.Eventually(t, func() bool {
		var out strings.Builder
		run(t.Context(), &out, at.Socket, "events")
		return strings.Contains(out.String(), text)
	}, time.Minute, 100*time.Millisecond, "%s has no event %q", at.Name(), text)
}

func metricsOf(m *daemontest.Member) string {
	page := httptest.NewRecorder()
	m.Monitor.ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	return page.Body.String()
}
