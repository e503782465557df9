package pool

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

// drawRecords draws what changes say that are not about a VM's configuration.
func drawRecords(t *rapid.T, s *State, c *Change) {
	if c.Kind != KindDocument && c.Kind != KindCreate {
		return
	}
	c.Data = rapid.SampledFrom([]string{"", "", "a", "other"}).Draw(t, "data")
	if c.Data != "" || c.Kind == KindDocument {
		c.Number = uint16(rapid.IntRange(0, 1).Draw(t, "document"))
	}
	if c.Kind == KindDocument {
		if rapid.Bool().Draw(t, "sensible") {
			c.Node = model.NoNode
		}
		c.Expect = model.Gen(s.Document(c.DocumentKey()).Revision)
	}
}

// recordsHold demands that documents belong to somebody, and that only the change about a document changes it. Of a
// forgotten VM nothing must be left but its last generation, above which another one begins.
func recordsHold(t *rapid.T, s *State, change *Change, before Config, ok bool) {
	for _, d := range s.Documents() {
		require.True(t, d.Node == model.NoNode || s.Members().All().Has(d.Node))
		require.LessOrEqual(t, d.Revision, s.Applied())
		require.Equal(t, ok && change.Data != "" && change.DocumentKey() == d.DocumentKey, d.Revision == s.Applied())
	}
	if ok && change.Kind == KindForget {
		require.True(t, before.Off)
		require.Zero(t, s.VM(change.VM))
		require.Equal(t, before.Gen, s.Past(change.VM))
		for _, d := range s.Documents() {
			require.NotEqual(t, change.VM, d.VM)
		}
	}
	if ok && change.Kind == KindCreate {
		require.Equal(t, s.Past(change.VM)+1, s.VM(change.VM).Gen)
		for _, node := range []model.NodeID{s.VM(change.VM).Homes.First(), s.VM(change.VM).Primary} {
			require.True(t, s.Past(change.VM) == 0 || s.VM(change.VM).HomeSince(node) > s.Past(change.VM), "a copy of another VM is void")
		}
	}
}

// TestDocuments: a document is written over the revision that its writer knows, and goes with whom it belongs to.
func TestDocuments(t *testing.T) {
	s, index := New(three), uint64(0)
	apply := func(change Change) error {
		index++
		change.By = 1
		return s.Apply(index, change).Refused
	}
	write := func(expect model.Gen, data string) error {
		return apply(Change{Kind: KindDocument, VM: 7, Number: 2, Expect: expect, Data: data})
	}
	key := model.DocumentKey{VM: 7, Number: 2}
	require.NoError(t, write(0, "first"), "before the VM exists")
	require.ErrorIs(t, write(0, "rival"), ErrRevision)
	require.NoError(t, write(1, "second"))
	require.Equal(t, model.Document{DocumentKey: key, Revision: 3, Data: "second"}, s.Document(key))
	require.NoError(t, write(3, ""))
	require.Zero(t, s.Document(key).Revision)
	require.ErrorIs(t, write(3, "late"), ErrRevision, "it was removed")

	require.NoError(t, apply(Change{Kind: KindCreate, VM: 7, Node: 1, Level: model.LevelHA, Homes: model.Nodes(1, 2), Number: 2, Data: "with it"}))
	require.Equal(t, "with it", s.Document(key).Data)
	require.NoError(t, apply(Change{Kind: KindDocument, Data: "of the pool"}))
	require.NoError(t, apply(Change{Kind: KindDocument, Node: 3, Data: "of a member"}))
	require.ErrorIs(t, apply(Change{Kind: KindDocument, Node: 9, Data: "of nobody"}), ErrMember)
	require.ErrorIs(t, apply(Change{Kind: KindDocument, Node: 3, VM: 7, Data: "of both"}), ErrDocument)
	require.ErrorIs(t, apply(Change{Kind: KindDocument, Number: 1, Data: strings.Repeat("x", model.MaxDocument+1)}), ErrDocument)
	require.Len(t, s.Documents(), 3)

	require.ErrorIs(t, apply(Change{Kind: KindForget, VM: 7, Expect: 1}), ErrNotOff)
	require.NoError(t, apply(Change{Kind: KindOff, VM: 7, Expect: 1}))
	require.ErrorIs(t, apply(Change{Kind: KindForget, VM: 7, Expect: 1}), ErrStale)
	require.NoError(t, apply(Change{Kind: KindForget, VM: 7, Expect: 2}))
	require.NoError(t, apply(Change{Kind: KindLeave, Node: 3}))
	require.Len(t, s.Documents(), 1)

	for n := uint16(1); ; n++ {
		if err := apply(Change{Kind: KindDocument, Number: n, Data: strings.Repeat("x", model.MaxDocument)}); err != nil {
			require.ErrorIs(t, err, ErrNoRoom)
			require.Greater(t, int(n)*model.MaxDocument, MaxDocuments-2*model.MaxDocument)
			return
		}
	}
}

// TestPowerOfVM: what is off is not started by anybody but an operator at his word, and goes on with both copies. The memory of a guest
// that was ended is void.
func TestPowerOfVM(t *testing.T) {
	change := func(kind Kind, by, node model.NodeID) Change {
		return Change{Kind: kind, VM: 7, Expect: 5, By: by, Node: node}
	}
	for _, c := range []Config{exposedHA, ha, remoteHA, exposedFT, ft, restart} {
		off, err := Check(c, change(KindOff, 3, 0))
		require.NoError(t, err)
		require.True(t, off.Off)
		require.Equal(t, []any{c.Primary, c.Secondary, c.InSync}, []any{off.Primary, off.Secondary, off.InSync})
		off.Gen = 5
		for _, refused := range []Change{change(KindStart, 1, 1), change(KindPromote, 2, 2), change(KindOff, 1, 0), level(change(KindLevel, 1, 0), model.LevelNone), homes(change(KindRehome, 1, 0), 1, 3)} {
			_, err := Check(off, refused)
			require.ErrorIs(t, err, ErrOff, refused.Kind.String())
		}
		forced := change(KindStart, 2, 2)
		forced.Override = true
		started, err := Check(off, forced)
		require.NoError(t, err)
		require.False(t, started.Off)
		on, err := Check(off, change(KindOn, 3, 0))
		require.NoError(t, err)
		require.NoError(t, on.Validate())
		require.Equal(t, c.InSync, on.InSync)
		_, err = Check(on, Change{Kind: KindPromote, VM: 7, Expect: 6, By: 2, Node: 2})
		require.Error(t, err)
	}
	_, err := Check(ha, change(KindOn, 1, 0))
	require.ErrorIs(t, err, ErrNotOff)
}

// TestWitnessComesAndGoes: a pool has one at most.
func TestWitnessComesAndGoes(t *testing.T) {
	s, index := New(Members{Hosts: model.Nodes(1, 2)}), uint64(0)
	apply := func(node model.NodeID, over bool) error {
		index++
		return s.Apply(index, Change{Kind: KindWitness, By: 1, Node: node, Override: over}).Refused
	}
	require.ErrorIs(t, apply(3, true), ErrMember)
	require.ErrorIs(t, apply(2, false), ErrIsMember)
	require.NoError(t, apply(3, false))
	require.ErrorIs(t, apply(4, false), ErrWitness)
	require.Equal(t, model.Nodes(1, 2, 3), s.Members().All())
	require.NoError(t, s.Apply(9, Change{Kind: KindMaintain, By: 3, Command: 1, Node: 2}).Refused)
	index = 9
	require.NoError(t, apply(3, true))
	again, err := Restore(s.Snapshot())
	require.NoError(t, err, "nothing is left of its orders")
	require.Equal(t, s.Members(), again.Members())
}

// TestFormatsBefore reads what earlier versions wrote: the changes say what they said, and the snapshot is what they make.
func TestFormatsBefore(t *testing.T) {
	text, err := os.ReadFile("testdata/format2")
	require.NoError(t, err)
	s, index := New(three), uint64(0)
	for line := range strings.Lines(string(text)) {
		what, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		data, words, _ := strings.Cut(rest, " ")
		bytes, err := hex.DecodeString(data)
		switch what {
		case "command":
			require.NoError(t, err)
			change, err := Decode(bytes)
			require.NoError(t, err)
			require.Equal(t, words, change.String())
			require.Equal(t, bytes, change.Encode())
			index++
			require.NoError(t, s.Apply(index, change).Refused)
		case "snapshot":
			require.NoError(t, err)
			again, err := Restore(bytes)
			require.NoError(t, err)
			require.Equal(t, s, again)
			require.Equal(t, bytes, s.Snapshot())
		}
	}
	require.NotZero(t, index)
}

func TestDocumentsTogetherAreWrittenAllOrNone(t *testing.T) {
	s, index := New(three), uint64(0)
	apply := func(data string) error {
		change, err := Decode(Change{Kind: KindDocuments, By: 1, Data: data}.Encode())
		require.NoError(t, err)
		require.Equal(t, model.Protocol9, change.Format())
		index++
		return s.Apply(index, change).Refused
	}
	large := strings.Repeat("x", model.MaxDocument)
	require.NoError(t, apply(Together(model.Command{Number: 6, Data: large}, model.Command{VM: 7, Number: 4, Data: "first"}).Data))
	before := []model.Document{
		{DocumentKey: model.DocumentKey{Number: 6}, Revision: 1, Data: large},
		{DocumentKey: model.DocumentKey{VM: 7, Number: 4}, Revision: 1, Data: "first"},
	}
	require.Equal(t, before, s.Documents())

	good := model.Command{Number: 6, Revision: 1, Data: "second"}
	require.ErrorIs(t, apply(Together(good, model.Command{VM: 7, Number: 4, Data: "stale"}).Data), ErrRevision)
	require.ErrorIs(t, apply(Together(good, model.Command{Node: 9, Data: "of nobody"}).Data), ErrMember)
	require.ErrorIs(t, apply(Together(good, good).Data), ErrDocument)
	require.ErrorIs(t, apply(Together(good).Data+"\x00"), ErrDocument)
	require.ErrorIs(t, apply(""), ErrDocument)
	require.Equal(t, before, s.Documents())

	require.NoError(t, apply(Together(good, model.Command{VM: 7, Number: 4, Revision: 1}).Data))
	require.Equal(t, []model.Document{{DocumentKey: model.DocumentKey{Number: 6}, Revision: index, Data: "second"}}, s.Documents())
}
