package compat

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"net"
	"os"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
)

var store = flag.Bool("store", false, "have the released commit store a pool in testdata")

// A stored pool is the state folders of its members, and this file with their addresses.
const addressFile = "addresses.json"

// The disks of a stored pool have had so many writes. Those beyond the first diskBlocks are on a only.
const storedWrites = diskBlocks + 5

var storedDisks = []string{"db.disk", "db.disk-xvdb", "mail.disk"}

// TestStorePool has the release store a pool that ended badly: b was lost, the guests on a wrote on, and then all were lost.
func TestStorePool(t *testing.T) {
	file := filepath.Join("testdata", releasedCommit(t)+".zip")
	if !*store {
		require.FileExists(t, file, "the package comment says how to make it")
		return
	}
	released := releasedProgram(t)
	p := newPool(t, released, released, released)
	p.found()
	p.a.protect("db", "ha", 2)
	p.a.protect("mail", "ft", 1)
	p.awaitRedundant(2)
	for _, disk := range storedDisks {
		p.a.write(disk, 0, diskBlocks)
	}
	p.b.kill()
	p.a.awaitRunning(v1.VM_ONE_COPY)
	for _, disk := range storedDisks {
		p.a.write(disk, diskBlocks, storedWrites)
	}
	p.a.kill()
	p.w.kill()

	addresses, err := json.Marshal([][model.NumLinks]string{p.a.Addresses, p.b.Addresses, p.w.Addresses})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(p.folder, addressFile), addresses, 0o600))
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	require.NoError(t, archive.AddFS(os.DirFS(p.folder)))
	require.NoError(t, archive.Close())
	require.NoError(t, os.WriteFile(file, packed.Bytes(), 0o644))
}

// TestStoredPoolsOpen: today's members start from what each release stored. The guests boot with all their data, b gets
// what it missed, and the pool survives the loss of a.
func TestStoredPoolsOpen(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.zip")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			p := openStored(t, file)
			p.awaitRedundant(2)
			p.a.awaitRunning(v1.VM_REDUNDANT)
			requireStoredRecords(t, p.a)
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
		})
	}
}

// requireStoredRecords checks the VMs' definitions and the event history.
func requireStoredRecords(t *testing.T, m *process) {
	status, err := api.Dial(m.socket()).Status(t.Context(), connect.NewRequest(&v1.StatusRequest{}))
	require.NoError(t, err)
	vms := map[string][]string{}
	for _, v := range status.Msg.Vms {
		vms[v.Name] = []string{v.Level}
		for _, disk := range v.Disks {
			vms[v.Name] = append(vms[v.Name], disk.Name)
			require.EqualValues(t, diskBytes, disk.Bytes)
		}
	}
	require.Equal(t, map[string][]string{"db": {"ha", "xvda", "xvdb"}, "mail": {"ft", "xvda"}}, vms)

	history, err := api.Dial(m.socket()).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
	require.NoError(t, err)
	operations := map[string]bool{} // this test has given none
	for _, e := range history.Msg.Events {
		operations[e.Vm] = operations[e.Vm] || e.Kind == "order"
	}
	require.True(t, operations["db"] && operations["mail"], "the events of the release are gone")
}

// openStored starts today's members from an archive.
func openStored(t *testing.T, file string) *pool {
	today := todaysProgram(t)
	p := newPool(t, today, today, today)
	packed, err := os.ReadFile(file)
	require.NoError(t, err)
	unzip(t, packed, p.folder)
	text, err := os.ReadFile(filepath.Join(p.folder, addressFile))
	require.NoError(t, err)
	var stored [][model.NumLinks]string
	require.NoError(t, json.Unmarshal(text, &stored))

	// The members keep their addresses, but another run of this test may be listening there.
	free := map[string]string{}
	for i, m := range p.members() {
		for link, address := range stored[i] {
			free[address] = m.Addresses[link]
		}
		m.Addresses, m.Redirect = stored[i], free
	}
	for _, m := range p.members() {
		m.start()
	}
	return p
}

func init() {
	redirect = func(cfg *daemon.Config, to map[string]string) { cfg.Network = redirected(to) }
}

// redirected is TCP with other addresses in place of the stored ones.
type redirected map[string]string

func (r redirected) Listen(_ context.Context, address string) (net.Listener, error) {
	return net.Listen("tcp", r[address])
}

func (r redirected) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", r[address])
}
