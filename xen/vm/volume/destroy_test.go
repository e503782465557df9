package volume

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// destructive are the names through which the packages below destroy data, and the files that may use them besides destroy.go.
var destructive = map[string][]string{
	"WriteExtent":        nil,
	"Overrule":           nil,
	"ZeroExtent":         nil,
	"StoreExtent":        nil,
	"disk.Erase":         nil,
	"disk.BeginRestore":  nil,
	"disk.FinishRestore": nil,
	"device.Blank":       {"claim/access.go"},
	"KeepAdded":          nil,
	"disk.Place":         {"volume/store.go"}, // a literal, which would zero added space
}

func TestOnlyPermitsDestroy(t *testing.T) {
	used := map[string]bool{}
	check := func(path string, n ast.Node) bool {
		literal, isLiteral := n.(*ast.CompositeLit)
		if isLiteral && literal.Type != nil {
			n = literal.Type
		}
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		name := selector.Sel.Name
		if qualifier, ok := selector.X.(*ast.Ident); ok && slices.Contains([]string{"disk", "device"}, qualifier.Name) {
			name = qualifier.Name + "." + name
		}
		if allowed, is := destructive[name]; is && isLiteral == (name == "disk.Place") {
			used[name] = true
			inFile := func(file string) bool { return strings.HasSuffix(filepath.ToSlash(path), file) }
			assert.True(t, inFile("volume/destroy.go") || slices.ContainsFunc(allowed, inFile), "%s uses %s without a permit", path, name)
		}
		return true
	}
	for _, root := range []string{"../..", "../../../cmd"} {
		require.NoError(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
			if filepath.Dir(path) == "../../disk" { // it has the operations themselves
				return err
			}
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, func(n ast.Node) bool { return check(path, n) })
			}
			return err
		}))
	}
	assert.Len(t, used, len(destructive), "a name has changed")
}

func TestNothingIsDestroyedWithoutPermit(t *testing.T) {
	v := openVolume(t)
	place, refused := v.Place("db"), mirror.Permit{}
	assert.True(t, place.KeepAdded)
	assert.ErrorIs(t, eraseCopy(refused, place, 9), mirror.ErrUnproven)
	assert.ErrorIs(t, beginRestore(refused, place, "id"), mirror.ErrUnproven)

	data := bytes.Repeat([]byte("x"), 64<<10)
	overwrite := func(proof *model.Proof) []byte {
		v.do(func() {
			v.Receive(&model.Message{Kind: model.MsgCopy, Session: 1, ID: 1, Data: slices.Clone(data)})
			v.Perform(&model.Effect{Kind: model.EffectExtentWrite, Session: 1, Seq: 1, Proof: proof})
		})
		v.drain()
		stored, err := os.ReadFile(filepath.Join(place.Folder, "data"))
		require.NoError(t, err)
		return stored[:len(data)]
	}
	mine, theirs := &model.CopyRecord{Origin: 1}, &model.CopyRecord{Origin: 2}
	assert.NotEqual(t, data, overwrite(nil))
	assert.NotEqual(t, data, overwrite(&model.Proof{Copy: mine, Source: theirs}))
	assert.Equal(t, data, overwrite(&model.Proof{Copy: mine, Source: mine}))
}

func TestTornRecordLeavesTheOneBefore(t *testing.T) {
	place := disk.Place{Folder: t.TempDir()}
	record := &storedRecord{Member: strings.Repeat("f", 64), VM: 65535, Past: 1 << 63}
	for i := range 32 {
		record.OnDevices = append(record.OnDevices, fileOf("xvda"+string(rune('a'+i%26)), nil))
	}
	for range model.MaxHistory {
		record.CopyRecord = *record.Branched(model.Branch{Gen: 1 << 50, ID: 1 << 63}) // the largest has to fit
	}
	var positions [model.MaxNode + 1]model.Gen
	for host := range positions[10:] {
		positions[10+host] = 1 << 50
	}
	record.CopyRecord = *record.Positioned(&positions)
	record.Origin, record.Chosen, record.Over, record.Foreign, record.Spare = 1<<63, 1<<50, 1<<63, true, true
	require.NoError(t, record.write(place))
	before := *record
	record.Partial = true
	require.NoError(t, record.write(place))
	read, err := readRecord(place)
	require.NoError(t, err)
	require.Equal(t, record, read)

	f, err := os.OpenFile(filepath.Join(place.Folder, recordFile), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, disk.Sector), disk.Sector)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	read, err = readRecord(place)
	require.NoError(t, err)
	require.Equal(t, &before, read)
}
