package exports

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/space"
)

func TestPrefixEndsAtTheFirstGap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f, has := &file{bytes: 40}, make([]bool, 41)
		for range rapid.IntRange(0, 30).Draw(t, "chunks") {
			start := rapid.Int64Range(0, f.bytes-1).Draw(t, "start")
			end := rapid.Int64Range(start+1, f.bytes).Draw(t, "end")
			require.NoError(t, f.add(span{start, end}))
			for i := start; i < end; i++ {
				has[i] = true
			}
			require.EqualValues(t, slices.Index(has, false), f.prefix())
		}
	})
}

func announce(names ...string) (files []*v1.BeginUploadRequest_File) {
	for _, name := range names {
		files = append(files, &v1.BeginUploadRequest_File{Name: name, Bytes: 4})
	}
	return files
}

func TestNamesOfAnUpload(t *testing.T) {
	for _, names := range [][]string{{}, {""}, {"-"}, {".."}, {"../a"}, {"a/b"}, {"a", "a"}, {"a.vmx", "b.OVF"}, {strings.Repeat("ü", 200)}} {
		_, err := newUpload("", announce(names...))
		assert.Error(t, err, "%q", names)
	}
	u, err := newUpload("", announce("erp.vmdk", "erp.vmx", "vmware.log"))
	require.NoError(t, err)
	assert.Equal(t, []string{"erp.vmx"}, u.main)
}

func TestPathsStayBelowARoot(t *testing.T) {
	s := New(Config{Roots: []string{"/mnt", "/media/"}})
	for _, paths := range [][]string{{"/etc/a"}, {"a"}, {"/mnt/../etc/a"}, {"/mnt2/a"}, {"/mnt/-"}, {"/mnt/a", "/etc/a"}} {
		_, err := s.locatePaths(paths)
		assert.Error(t, err, "%q", paths)
	}
	j, err := s.locatePaths([]string{"/media/usb/a.vhd", "/media/b.vhd"})
	require.NoError(t, err)
	assert.Equal(t, []string{"usb/a.vhd", "b.vhd"}, j.files)
}

func TestOverlongAnswerOfTheReader(t *testing.T) {
	_, err := new(job).follow(strings.NewReader("result " + strings.Repeat("x", maxLineBytes)))
	assert.ErrorContains(t, err, "its description is larger than 64 KiB")
}

// storeWithUpload returns a store with an empty upload of one file of four bytes.
func storeWithUpload(t *testing.T) (*Store, *upload) {
	folder := t.TempDir()
	claims, err := claim.Load(t.TempDir(), "member", nil)
	require.NoError(t, err)
	s := New(Config{Program: "holdfast", Folder: folder, Space: space.New(space.Config{Folder: folder, Claims: claims}), Log: slog.Default()})
	u, err := newUpload(s.folder(), announce("a.ova"))
	require.NoError(t, err)
	u.grant, err = s.cfg.Space.Admit(space.Request{})
	require.NoError(t, err)
	require.NoError(t, s.add(u))
	require.NoError(t, u.create())
	s.release(u, false)
	return s, u
}

func TestChunks(t *testing.T) {
	s, u := storeWithUpload(t)
	defer s.Discard(u.id)
	write := func(offset, bytes int64, data string) error {
		return s.WriteExport(t.Context(), api.ExportChunk{Upload: u.id, File: "a.ova", Offset: offset, Bytes: bytes, Data: strings.NewReader(data)})
	}
	require.NoError(t, write(2, 2, "cd"))
	assert.ErrorContains(t, write(3, 2, "de"), "outside")
	assert.Equal(t, connect.CodeUnavailable, connect.CodeOf(write(0, 2, "a")))
	_, err := s.Describe(t.Context(), &v1.ExportSource{Upload: u.id})
	assert.ErrorContains(t, err, "not complete")
	require.NoError(t, write(0, 2, "ab"))
	require.NoError(t, write(0, 2, "xx"), "a complete file no longer changes")
	data, err := os.ReadFile(filepath.Join(u.folder, "a.ova"))
	require.NoError(t, err)
	assert.Equal(t, "abcd", string(data))
}

func TestAbandonedUploadsAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, u := storeWithUpload(t)
		pass := func(d time.Duration) {
			time.Sleep(d)
			synctest.Wait()
		}
		earlier := filepath.Join(s.folder(), "of-an-earlier-daemon")
		require.NoError(t, os.Mkdir(earlier, 0o700))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.Start(ctx)
		pass(idleLimit - time.Second)
		assert.NoDirExists(t, earlier)

		_, err := s.acquire(u.id)
		require.NoError(t, err)
		pass(3 * idleLimit)
		s.release(u, false)
		pass(idleLimit - time.Second)
		assert.DirExists(t, u.folder, "its time starts again after an import has read it")
		pass(time.Second)
		assert.NoDirExists(t, u.folder)
	})
}
