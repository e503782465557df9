package archive_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/disk/archive"
)

const indexedBytes = 16 << 10

var indexedManifest = archive.Manifest{VM: "db", Disks: []archive.Disk{{Name: "xvda", Size: indexedBytes}, {Name: "xvdb", Size: indexedBytes}}}

func TestIndexReadsWhatWasWritten(t *testing.T) {
	ctx := t.Context()
	rapid.Check(t, func(t *rapid.T) {
		var file bytes.Buffer
		w, err := archive.NewWriter(&file, indexedManifest)
		require.NoError(t, err)
		var disks [2][indexedBytes]byte
		for _, disk := range rapid.Permutation([]int{0, 1}).Draw(t, "disks") {
			var members [][2]int
			for at := 0; at < indexedBytes; {
				end := min(at+rapid.SampledFrom([]int{700, 1024}).Draw(t, "size"), indexedBytes)
				if rapid.IntRange(0, 4).Draw(t, "hole") < 4 {
					members = append(members, [2]int{at, end})
				}
				at = end
			}
			if rapid.Bool().Draw(t, "backwards") {
				slices.Reverse(members)
			}
			for _, m := range members {
				for i := m[0]; i < m[1]; i++ {
					disks[disk][i] = byte(i%251 + disk + 1)
				}
				require.NoError(t, w.WriteAt(disk, disks[disk][m[0]:m[1]], int64(m[0])))
			}
		}
		require.NoError(t, w.Close())
		index, err := archive.NewIndex(ctx, bytes.NewReader(file.Bytes()), int64(file.Len()))
		require.NoError(t, err)
		for disk := range disks {
			begin := rapid.IntRange(0, indexedBytes).Draw(t, "begin")
			got := bytes.Repeat([]byte{0xff}, rapid.IntRange(0, indexedBytes-begin).Draw(t, "length"))
			require.NoError(t, index.ReadAt(disk, got, int64(begin)))
			require.Equal(t, disks[disk][begin:][:len(got)], got)
			require.NoError(t, index.ReadAt(disk, make([]byte, indexedBytes), 0))
			require.Error(t, index.ReadAt(disk, make([]byte, 2), indexedBytes-1))
		}
	})
}

func archiveWithMembers(t testing.TB, offsets ...int64) []byte {
	var file bytes.Buffer
	w, err := archive.NewWriter(&file, indexedManifest)
	require.NoError(t, err)
	for _, offset := range offsets {
		require.NoError(t, w.WriteAt(0, bytes.Repeat([]byte{1}, 1024), offset))
	}
	require.NoError(t, w.Close())
	return file.Bytes()
}

func TestIndexRefusesDamage(t *testing.T) {
	intact := archiveWithMembers(t, 0, 1024)
	header := bytes.Index(intact, []byte("disks/xvda/0"))
	for name, file := range map[string][]byte{
		"truncated":     intact[:len(intact)-512],
		"overlapping":   archiveWithMembers(t, 0, 512),
		"zeroed header": slices.Concat(intact[:header], make([]byte, 512), intact[header+512:]),
		"missing block": slices.Concat(intact[:header+512], intact[header+1024:]),
	} {
		_, err := archive.NewIndex(t.Context(), bytes.NewReader(file), int64(len(file)))
		require.ErrorIs(t, err, archive.ErrDamaged, name)
	}
}

func FuzzIndex(f *testing.F) {
	f.Add(archiveWithMembers(f, 0, 1024, 4096))
	f.Fuzz(func(t *testing.T, file []byte) {
		if index, err := archive.NewIndex(t.Context(), bytes.NewReader(file), int64(len(file))); err == nil {
			require.NoError(t, index.ReadAt(0, make([]byte, min(index.Manifest.Disks[0].Size, indexedBytes)), 0))
		}
	})
}
