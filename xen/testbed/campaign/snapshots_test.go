package campaign

import (
	"io"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/memory"
	"holdfast/xen/testbed/storage"
)

// twoWrites is a world without daemons, in which a guest has written to one disk and then to another, and an operation has begun.
type twoWrites struct {
	*world
	host                   *machine
	op                     *operation
	earlier, present, torn diskState
}

func newTwoWrites(t *testing.T) *twoWrites {
	w := &twoWrites{world: newWorld(t.TempDir(), nil, io.Discard)}
	w.mu.Lock()
	t.Cleanup(func() {
		w.stop()
		w.mu.Unlock()
		w.goroutines.Wait()
	})
	disks, err := storage.New(w.folder, 1)
	require.NoError(t, err)
	w.host = &machine{w: w.world, label: "a", storage: disks, identity: &member.Identity{ID: 1, Name: "a"}}
	w.machines, w.members, w.configs = []*machine{w.host}, model.Nodes(1, 2), map[string]pool.Config{"db": {InSync: model.Nodes(1)}}

	first, second := w.newWrite("db", "xvda", 0, nil), w.newWrite("db", "xvdb", 0, nil)
	w.earlier, w.present = diskState{"xvda": {first}, "xvdb": {nil}}, diskState{"xvda": {first}, "xvdb": {second}}
	w.torn = diskState{"xvda": {nil}, "xvdb": {second}}
	first.result, second.result = w.earlier, w.present
	d := w.vm("db").current
	d.required = w.present.writes()
	w.op = &operation{Operation: &v1.Operation{Vm: "db"}, owner: w.host, began: time.Now(), data: d, owed: w.present.writes()}
	return w
}

// boot starts a guest with some disks, and lets it answer.
func (w *twoWrites) boot(name string, s diskState) {
	g := &guest{m: w.host, vm: w.vm(name), started: time.Now(), domain: &memory.Domain{}}
	for disk, slots := range s {
		g.disks = append(g.disks, &guestDisk{name: disk, slots: slots})
	}
	w.recognize(g)
	w.acknowledge(g, time.Now().Add(time.Second))
}

func TestWrongInstantsAreFound(t *testing.T) {
	for want, happen := range map[string]func(w *twoWrites){
		"is not of one instant":     func(w *twoWrites) { w.checkInstant("it", w.torn, w.op, time.Now()) },
		"it lacks write 1":          func(w *twoWrites) { w.checkInstant("it", w.earlier, w.op, time.Now()) },
		"is later than its instant": func(w *twoWrites) { w.checkInstant("it", w.present, w.op, w.began) },
		"continues without that": func(w *twoWrites) {
			w.op.data.required = w.earlier.writes()
			w.snapshots = []*snapshot{{snapshotFiles: snapshotFiles{state: w.present}, op: w.op}}
			w.boot("db", w.earlier)
		},
		"has not kept write 1": func(w *twoWrites) {
			w.effectOfReplacement(w.op, w.earlier)
			w.boot("db", w.earlier)
		},
		"has started with a mixture": func(w *twoWrites) {
			clear(w.op.data.required)
			w.effectOfReplacement(w.op, w.earlier)
			w.boot("db", w.torn)
		},
		"still has write 1": func(w *twoWrites) {
			w.op.data.replaced = &replacement{op: w.op, source: w.earlier, next: len(w.all)}
			w.boot("db", w.present)
		},
		"has other disks than the source": func(w *twoWrites) {
			w.effectOfClone(w.op, &v1.NewVM{Name: "copy"}, w.earlier)
			w.boot("copy", w.present)
		},
		"the clone copy lacks write 1": func(w *twoWrites) {
			w.effectOfClone(w.op, &v1.NewVM{Name: "copy"}, nil)
			w.boot("copy", w.earlier)
		},
	} {
		w := newTwoWrites(t)
		happen(w)
		require.Contains(t, w.result.Text, want)
	}
}

func TestMisplacedSnapshotsAreFound(t *testing.T) {
	for want, c := range map[string]struct {
		listedOn              string
		has, deleted, expired bool
	}{
		"which status conceals":  {has: true},
		"which is wrong about a": {listedOn: "a"},
		"is on [b]":              {listedOn: "b", has: true},
		"a lacks":                {listedOn: "b"},
		"was deleted":            {has: true, deleted: true},
		"has expired":            {listedOn: "a", has: true, expired: true},
	} {
		w := newTwoWrites(t)
		s := &snapshot{snapshotFiles: snapshotFiles{ID: "1", VM: "db"}, folder: "db-1", op: w.op}
		w.snapshots = []*snapshot{s}
		status := &v1.StatusResponse{}
		if c.listedOn != "" {
			status.Vms = []*v1.VM{{Name: "db", Snapshots: []*v1.VMSnapshot{{Id: "1", Hosts: []string{c.listedOn}}}}}
		}
		if c.has {
			require.NoError(t, os.MkdirAll(s.pathOn(w.host), 0o700))
		}
		if c.deleted {
			s.deletions = []*operation{{Operation: &v1.Operation{State: v1.Operation_SUCCEEDED}, deletes: w.snapshots}}
		}
		if c.expired {
			s.Expires = w.began
		}
		_, text := w.unsettledSnapshot(status)
		require.Contains(t, text, want)
		w.checkNamedHosts(status)
		require.Equal(t, c.listedOn == "a", w.result.Rule == RuleUntrue, "a was never seen to store it")
	}
}
