package compat

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
	"holdfast/xen/testbed/freeport"
)

var store = flag.Bool("store", false, "have the released commit store a pool in testdata")

// A stored pool is the state folders of its members, and this file with their addresses.
const addressFile = "addresses.json"

// timesFile has the exact modification times, which a ZIP file lacks. A stopped VM's disk with another time counts as changed from dom0.
const timesFile = "times.json"

// The disks of a stored pool have had so many writes. Those beyond the first diskBlocks are on a only.
const storedWrites = diskBlocks + 5

var storedDisks = []string{"db.disk", "db.disk-xvdb", "mail.disk"}

// TestStorePool has the release store a pool that ended badly: b was lost, the guests on a wrote on, and then all were lost.
// Besides db and mail, the archives after that of 819dd6c have:
//
//   - a recovery copy of db on c
//   - web, which was stopped with equal copies, and has a change of its configuration pending
//   - logs, which was stopped while its copy on b was stale
//   - old, which was forgotten
//   - settings and policies
//
// stored_vms_test.go and stored_access_test.go say what later archives add.
func TestStorePool(t *testing.T) {
	file := filepath.Join("testdata", releasedCommit(t)+".zip")
	if !*store {
		require.FileExists(t, file, "the package comment says how to make it")
		return
	}
	released := releasedProgram(t)
	p := newPool(t, released, released, released)
	p.c = p.newProcess("c", released)
	p.found()
	p.a.protect("db", "ha", 2)
	p.a.protect("mail", "ft", 1)
	for _, vm := range []string{"web", "logs", "old"} {
		p.a.protect(vm, "ha", 1)
	}
	p.awaitRedundant(5)
	for _, disk := range append([]string{"web.disk", "logs.disk", "old.disk"}, storedDisks...) {
		p.a.write(disk, 0, diskBlocks)
	}
	for _, command := range []string{
		"recovery add db --on c --rpo 30s", "stop web", "config web memory=2M", "stop old", "forget old --confirm old --when-ready",
		"settings time-zone=Europe/Berlin", "set mail latency-target=40ms", "set db group=clinic", "set c site=south",
	} {
		p.a.succeeds(command)
	}
	p.storeMoreVMs()
	p.storeAccess()
	p.a.awaitNothingToDo()
	p.b.kill()
	p.a.awaitVMs(v1.VM_ONE_COPY, "db", "mail", "logs", "print", "outdated")
	for _, disk := range append([]string{"logs.disk", "outdated.disk"}, storedDisks...) {
		p.a.write(disk, diskBlocks, storedWrites)
	}
	p.a.succeeds("stop logs")
	p.a.succeeds("stop outdated")
	p.a.succeeds("forget outdated --force --confirm outdated --when-ready")
	p.archive(file)
}

// archive kills the members, and packs the pool into a file.
func (p *pool) archive(file string) {
	t := p.t
	var all [][model.NumLinks]string
	for _, m := range p.members() {
		m.kill()
		all = append(all, m.Addresses)
	}

	addresses, err := json.Marshal(all)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(p.folder, addressFile), addresses, 0o600))
	storeTimes(t, p.folder)
	storeIdentities(t, p.folder)
	p.requireNoLocalPaths()
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	require.NoError(t, archive.AddFS(os.DirFS(p.folder)))
	require.NoError(t, archive.Close())
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	require.NoError(t, os.WriteFile(file, packed.Bytes(), 0o644))
}

// requireNoLocalPaths checks that no file of the pool names a folder of the machine that stores it.
func (p *pool) requireNoLocalPaths() {
	source, err := filepath.Abs(repository)
	require.NoError(p.t, err)
	files := os.DirFS(p.folder)
	require.NoError(p.t, fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, name)
		for _, folder := range []string{filepath.Clean(os.TempDir()), source, filepath.Dir(p.a.program)} {
			require.False(p.t, bytes.Contains(data, []byte(folder+"/")), "%s names %s", name, folder)
		}
		return err
	}))
}

// TestStoredPoolsOpen: today's members start from what each release stored. The guests boot with all their data, b gets
// what it missed, and the pool survives the loss of a. Copies that were equal need no resync, and operators have nothing to do.
func TestStoredPoolsOpen(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.zip")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			p := unpack(t, file)
			p.start()
			vms := map[string][]string{"db": {"ha", "xvda", "xvdb"}, "mail": {"ft", "xvda"}}
			if p.c != nil {
				vms["web"], vms["logs"] = []string{"ha", "xvda"}, []string{"ha", "xvda"}
				p.requireLaterFeatures()
			}
			if p.clients != nil {
				maps.Copy(vms, moreVMs)
			}
			p.awaitRedundant(len(vms))
			p.requireQuietUpgrade()
			if p.clients != nil {
				p.requireAccess()
				p.requireMoreVMs()
				p.awaitRedundant(len(vms))
				p.requireNothingCopied()
				p.restoreStoredBackup()
				for _, vm := range []string{"scratch", "erp", "moved"} { // the others fail over from a to b at once
					p.a.succeeds("stop " + vm + " --when-ready")
				}
				p.awaitRedundant(len(vms))
			}
			p.a.awaitRunning(v1.VM_REDUNDANT)
			requireStoredRecords(t, p.a, vms)
			for _, disk := range storedDisks {
				p.a.verify(disk, storedWrites, diskBlocks)
			}
			p.a.write("db.disk", storedWrites, storedWrites+2)

			p.a.kill()
			p.b.awaitRunning(v1.VM_ONE_COPY)
			p.b.verify("db.disk", storedWrites+2, diskBlocks)
			for _, disk := range storedDisks[1:] {
				p.b.verify(disk, storedWrites, diskBlocks)
			}
			if p.clients != nil {
				for _, disk := range []string{"print.disk", "imported.disk", "created.disk", "created.disk-xvdc"} {
					p.b.verify(disk, diskBlocks, diskBlocks)
				}
			}
			if p.c != nil {
				p.b.verify("logs.disk", storedWrites, diskBlocks)
				p.b.succeeds("start web --when-ready")
				p.b.verify("web.disk", diskBlocks, diskBlocks)
			}
		})
	}
}

// requireQuietUpgrade checks that no member has a to-do, and that only the copies that were out of sync were resynced.
func (p *pool) requireQuietUpgrade() {
	behind := []string{"db on b", "db on c", "mail on b", "logs on b", "print on b"}
	var resynced []string
	for _, m := range p.members() {
		m.awaitNothingToDo()
		history, err := api.Dial(m.socket()).Events(p.t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
		require.NoError(p.t, err)
		for _, e := range history.Msg.Events {
			if e.Number > m.storedEvents {
				require.NotContains(p.t, []string{"disk-changed", "split-brain", "stale-copy", "copy-set-aside", "disk-lost"}, e.Kind, e.Text)
			}
		}
		log, err := os.ReadFile(m.logFile()) // the history collapses resyncs that recur
		require.NoError(p.t, err)
		for _, found := range resyncLine.FindAllStringSubmatch(string(log), -1) {
			resynced = append(resynced, found[1]+" on "+found[2])
		}
	}
	require.Contains(p.t, resynced, "db on b")
	require.Subset(p.t, behind, resynced)
}

var resyncLine = regexp.MustCompile(`msg=resync vm=(\S+) member=(\S+)`)

// lastEvent returns the number of the last event that a member has stored.
func (m *process) lastEvent() (last uint64) {
	stored, err := os.ReadFile(filepath.Join(m.state, "events"))
	require.NoError(m.t, err)
	for line := range bytes.Lines(stored) {
		var e v1.Event
		require.NoError(m.t, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(line, &e))
		last = max(last, e.Number)
	}
	return last
}

// requireLaterFeatures checks what the archive of 819dd6c lacks, and starts logs.
func (p *pool) requireLaterFeatures() {
	t := p.t
	var vms map[string]*v1.VM
	p.a.await("the recovery copy to catch up", func(s *v1.StatusResponse) bool {
		vms = map[string]*v1.VM{}
		for _, v := range s.Vms {
			vms[v.Name] = v
		}
		recovery := vms["db"].GetRecovery()
		require.NotEqual(t, v1.Recovery_FIRST_COPY, recovery.GetState(), "the recovery copy is made anew")
		return recovery.GetState() == v1.Recovery_ON_TARGET
	})
	require.Equal(t, "c", vms["db"].RecoveryCopy)
	require.EqualValues(t, 30_000, vms["db"].Recovery.TargetMs)
	require.Equal(t, "clinic", vms["db"].Group)
	require.EqualValues(t, 40, vms["mail"].LatencyTargetMs)
	require.Equal(t, v1.VM_OFF, vms["web"].State)
	require.Contains(t, p.a.succeeds("config web"), "memory from 1 to 2 MiB")
	require.Equal(t, v1.VM_OFF, vms["logs"].State)
	require.Contains(t, p.a.succeeds("settings"), "Europe/Berlin")
	require.Contains(t, p.a.succeeds("policies"), "south")

	p.a.succeeds("start logs --when-ready")
	p.a.verify("logs.disk", storedWrites, diskBlocks)
	for _, name := range []string{"a/old-xvda.img", "b/disks/old.released/data"} {
		forgotten, err := os.ReadFile(filepath.Join(p.folder, name))
		require.NoError(t, err)
		require.True(t, bytes.HasPrefix(forgotten, block("old.disk", 0)), "%s, of a forgotten VM, has changed", name)
	}
}

// requireStoredRecords checks the event history, and the VMs' levels and disks.
func requireStoredRecords(t *testing.T, m *process, want map[string][]string) {
	vms := map[string][]string{}
	for _, v := range m.status().Vms {
		vms[v.Name] = []string{v.Level}
		for _, disk := range v.Disks {
			vms[v.Name] = append(vms[v.Name], disk.Name)
			size := diskBytes
			if v.Name == "moved" {
				size *= 2
			}
			require.EqualValues(t, size, disk.Bytes)
		}
	}
	require.Equal(t, want, vms)

	history, err := api.Dial(m.socket()).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
	require.NoError(t, err)
	operations := map[string]bool{} // this test has given none for these two
	for _, e := range history.Msg.Events {
		operations[e.Vm] = operations[e.Vm] || e.Kind == "order"
	}
	require.True(t, operations["db"] && operations["mail"], "the events of the release are gone")
}

// unpack returns the pool in an archive, with today's members, which are not started.
func unpack(t *testing.T, file string) *pool {
	today := todaysProgram(t)
	p := newPool(t, today, today, today)
	packed, err := os.ReadFile(file)
	require.NoError(t, err)
	unzip(t, packed, p.folder)
	p.storedTimes = restoreTimes(t, p.folder)
	text, err := os.ReadFile(filepath.Join(p.folder, addressFile))
	require.NoError(t, err)
	var stored [][model.NumLinks]string
	require.NoError(t, json.Unmarshal(text, &stored))
	if len(stored) > len(p.members()) {
		p.c = p.newProcess("c", today)
	}

	// The members keep their addresses, but another run of this test may be listening there.
	free := map[string]string{}
	for i, m := range p.members() {
		for link, address := range stored[i] {
			free[address] = m.Addresses[link]
		}
		management, _, err := net.SplitHostPort(stored[i][model.LinkManagement])
		require.NoError(t, err)
		console := freeport.Address(t)
		free[net.JoinHostPort(management, "9471")] = console
		free[net.JoinHostPort(management, otherConsolePort)] = console
		_, port, err := net.SplitHostPort(console)
		require.NoError(t, err)
		free[net.JoinHostPort(management, port)] = console // the member publishes its own IP address with the listener's port
		m.Addresses, m.Redirect = stored[i], free
		m.Identities = storedIdentities(t, p.folder)
		m.storedEvents = m.lastEvent()
	}
	p.restoreClients()
	return p
}

// rewindClocks sets the members' clocks to the time at which the pool was stored, so that nothing in it has expired.
func (p *pool) rewindClocks() {
	behind := time.Since(p.storedTimes[addressFile])
	for _, m := range p.members() {
		m.ClockBehind = behind
	}
}

func (p *pool) start() {
	for _, m := range p.members() {
		m.start()
	}
}

func storeTimes(t *testing.T, folder string) {
	times := map[string]time.Time{}
	require.NoError(t, fs.WalkDir(os.DirFS(folder), ".", func(name string, entry fs.DirEntry, err error) error {
		require.NoError(t, err)
		info, err := entry.Info()
		require.NoError(t, err)
		times[name] = info.ModTime()
		return nil
	}))
	text, err := json.Marshal(times)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(folder, timesFile), text, 0o600))
}

func restoreTimes(t *testing.T, folder string) map[string]time.Time {
	text, err := os.ReadFile(filepath.Join(folder, timesFile))
	if errors.Is(err, fs.ErrNotExist) { // the archive of 819dd6c has no stopped VM
		return nil
	}
	require.NoError(t, err)
	var times map[string]time.Time
	require.NoError(t, json.Unmarshal(text, &times))
	for name, modified := range times {
		require.NoError(t, os.Chtimes(filepath.Join(folder, name), modified, modified))
	}
	return times
}

func init() {
	redirect = func(cfg *daemon.Config, s *setup) {
		cfg.Network, cfg.Disks.Devices = redirected(s.Redirect), newUnpackedDisks(s.Identities)
	}
}

// redirected is TCP with other addresses in place of the stored ones.
type redirected map[string]string

func (r redirected) Listen(_ context.Context, address string) (net.Listener, error) {
	if r[address] == "" { // it would listen on all interfaces
		return nil, fmt.Errorf("the stored pool has no address %s", address)
	}
	return net.Listen("tcp", r[address])
}

func (r redirected) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", r[address])
}
