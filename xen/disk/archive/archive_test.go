package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"
)

var example = Manifest{
	Version: 1, VM: "db", Level: "ft", Config: "name = 'db'\n", Time: time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC), Running: true,
	Disks: []Disk{{Name: "xvda", Size: 3*holeSize + 512, SectorSize: 512}, {Name: "xvdb", Size: 1024}},
}

// exampleDisks have data only in their last sectors.
func exampleDisks() [][]byte {
	disks := [][]byte{make([]byte, example.Disks[0].Size), make([]byte, example.Disks[1].Size)}
	copy(disks[0][3*holeSize:], "the first disk")
	copy(disks[1][512:], "the second disk")
	return disks
}

func write(t testing.TB, disks [][]byte) []byte {
	var b bytes.Buffer
	w, err := NewWriter(&b, example)
	require.NoError(t, err)
	for i, data := range disks {
		require.NoError(t, w.WriteAt(i, data, 0))
	}
	require.NoError(t, w.Close())
	return b.Bytes()
}

func read(from io.Reader) (Manifest, [][]byte, error) {
	r, err := NewReader(from)
	if err != nil {
		return Manifest{}, nil, err
	}
	var disks [][]byte
	for _, d := range r.Manifest.Disks {
		disks = append(disks, make([]byte, d.Size))
	}
	return r.Manifest, disks, r.Extract(func(disk int, b []byte, offset int64) error {
		copy(disks[disk][offset:], b)
		return nil
	})
}

func verify(data []byte) error {
	r, err := NewReader(bytes.NewReader(data))
	if err != nil {
		return err
	}
	return r.Extract(func(disk int, b []byte, offset int64) error {
		if offset < 0 || offset+int64(len(b)) > r.Manifest.Disks[disk].Size {
			panic("data outside its disk")
		}
		return nil
	})
}

// TestStoredBackupOpens reads what the first release with backups wrote. That file must never be replaced.
func TestStoredBackupOpens(t *testing.T) {
	stored, err := os.ReadFile("testdata/version1.tar")
	require.NoError(t, err)
	padded := append(stored, make([]byte, 10240)...)
	for _, from := range []io.Reader{bytes.NewReader(stored), iotest.OneByteReader(bytes.NewReader(stored)), bytes.NewReader(padded)} {
		manifest, disks, err := read(from)
		require.NoError(t, err)
		require.Equal(t, example, manifest)
		require.Equal(t, exampleDisks(), disks)
	}
}

func TestUnchangedDataGivesUnchangedBytes(t *testing.T) {
	pieces := func(instant time.Time) []byte {
		var b bytes.Buffer
		manifest := example
		manifest.Time = instant
		w, err := NewWriter(&b, manifest)
		require.NoError(t, err)
		require.NoError(t, w.WriteAt(0, exampleDisks()[0], 0))
		require.NoError(t, w.Close())
		return b.Bytes()[bytes.Index(b.Bytes(), []byte(diskFolder)) : b.Len()-trailerSize]
	}
	require.Equal(t, pieces(example.Time), pieces(example.Time.Add(time.Hour+time.Millisecond)))
}

func TestHolesAreLeftOut(t *testing.T) {
	for holes := range 8 {
		disks, size := exampleDisks(), 0
		for i := range 3 {
			if holes>>i&1 == 0 {
				disks[0][(i+1)*holeSize-1], size = 1, size+holeSize
			}
		}
		data := write(t, disks)
		require.InDelta(t, size, len(data), 8<<10)
		_, got, err := read(bytes.NewReader(data))
		require.NoError(t, err)
		require.Equal(t, disks, got)
	}
}

func TestTruncationAndChangesAreDetected(t *testing.T) {
	data := write(t, exampleDisks())
	for at := 0; at < len(data); at += 7 {
		require.Error(t, verify(data[:at]), "cut at %d", at)
		changed := slices.Clone(data)
		changed[at] ^= 1 << (at % 8)
		require.Error(t, verify(changed), "changed at %d", at)
	}
	require.ErrorContains(t, verify(data[:len(data)-trailerSize]), "truncated")
	require.ErrorIs(t, verify(slices.Delete(slices.Clone(data), 2*sector, 4*sector)), ErrDamaged, "a whole piece is missing")
	require.ErrorContains(t, verify(slices.Concat(data, data)), "other data follows")
}

func TestOtherInput(t *testing.T) {
	require.ErrorIs(t, verify(nil), ErrNotArchive)
	require.ErrorIs(t, verify(bytes.Repeat([]byte("raw disk"), 512)), ErrNotArchive)
	for text, want := range map[string]error{
		`{"holdfastBackup": 2, "disks": 7}`: ErrNewer,
		`{}`:                                ErrNotArchive,
		`{"holdfastBackup": 1, "vm": "db", "disks": [{"name": "../x", "size": 512}]}`: ErrDamaged,
		`{"holdfastBackup": 1, "vm": "db", "disks": [{"name": "a", "size": -512}]}`:   ErrDamaged,
	} {
		_, err := ParseManifest([]byte(text))
		require.ErrorIs(t, err, want, text)
	}
	broken := errors.New("broken")
	_, _, err := read(io.MultiReader(bytes.NewReader(write(t, exampleDisks())[:2000]), iotest.ErrReader(broken)))
	require.Equal(t, broken, err, "the source's failure is no damage")
}

// TestManualsRecipe unpacks a backup with the commands in the manual.
func TestManualsRecipe(t *testing.T) {
	if version, err := exec.Command("tar", "--version").Output(); err != nil || !bytes.Contains(version, []byte("GNU")) {
		t.Skip("needs GNU tar")
	}
	page, err := os.ReadFile("../../../docs/backup.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "### Unpack a backup without Holdfast\n")
	_, recipe, found := strings.Cut(section, "```bash\n")
	require.True(t, found)
	recipe, _, _ = strings.Cut(recipe, "```")

	folder, data := t.TempDir(), write(t, exampleDisks())
	require.NoError(t, os.WriteFile(filepath.Join(folder, "db.tar"), data, 0o600))
	shell := exec.Command("sh", "-ec", recipe)
	shell.Dir = folder
	out, err := shell.CombinedOutput()
	require.NoError(t, err, "%s", out)
	for i, want := range exampleDisks() {
		got, err := os.ReadFile(filepath.Join(folder, example.Disks[i].Name+".raw"))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	sum, err := exec.Command("tar", "-xOf", filepath.Join(folder, "db.tar"), checksumName).Output()
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("%016x\n", xxhash.Sum64(data[:len(data)-2048])), string(sum))
}

func FuzzReader(f *testing.F) {
	f.Add(write(f, exampleDisks()))
	f.Fuzz(func(t *testing.T, data []byte) {
		err := verify(data)
		if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNotArchive) && !errors.Is(err, ErrNewer) {
			t.Fatalf("an error of no known kind: %v", err)
		}
	})
}
