package compat

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

const repository = "../../.."

// releasedCommit returns the commit that the developers' guide names.
func releasedCommit(t *testing.T) string {
	guide, err := os.ReadFile(filepath.Join(repository, "docs/dev/README.md"))
	require.NoError(t, err)
	found := regexp.MustCompile("(?m)^Released commit: `([0-9a-f]+)`").FindSubmatch(guide)
	require.NotNil(t, found, "docs/dev/README.md names no released commit")
	return string(found[1])
}

// todaysProgram returns the program of a member of today's version.
func todaysProgram(t *testing.T) string {
	program, err := os.Executable()
	require.NoError(t, err)
	return program
}

// releasedProgram returns the program of a member of the latest release.
func releasedProgram(t *testing.T) string { return programOf(t, releasedCommit(t)) }

// building keeps parallel tests from building the same program.
var building sync.Mutex

// programOf returns the program of a member of a release. It is built once, and kept in the user's cache.
func programOf(t *testing.T, commit string) string {
	if os.Getenv("HOLDFAST_SAMPLE") != "" { // -short cannot decide this: the run under the race detector has it too
		t.Skip("it needs a build of an earlier release; make test-all runs it")
	}
	building.Lock()
	defer building.Unlock()
	files := []string{"member_test.go"}
	if commit == releasedCommit(t) {
		files = append(files, "member_features_test.go")
	}
	var sources [][]byte
	for _, name := range files {
		sources = append(sources, memberSource(t, commit, name))
	}
	cache, err := os.UserCacheDir()
	if err != nil || os.MkdirAll(filepath.Join(cache, "holdfast"), 0o755) != nil {
		cache = t.TempDir()
	} else {
		cache = filepath.Join(cache, "holdfast")
	}
	program := filepath.Join(cache, fmt.Sprintf("member-%s-%s-%.6x", commit, runtime.Version(), sha256.Sum256(bytes.Join(sources, nil))))
	if _, err := os.Stat(program); err == nil {
		return program
	}

	folder := filepath.Join(checkOut(t, commit), "xen/compat")
	require.NoError(t, os.Mkdir(folder, 0o755))
	for i, name := range files {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), sources[i], 0o644))
	}
	partial := fmt.Sprintf("%s.%d", program, os.Getpid())
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-trimpath", "-vet=off", "-ldflags=-s -w", "-o", partial)
	build.Dir, build.Env = folder, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	output, err := build.CombinedOutput()
	require.NoError(t, err, "the member does not compile with the release:\n%s", output)
	require.NoError(t, os.Rename(partial, program))
	return program
}

// memberSource returns a file of a release's member. It is the latest release's own, because today's need not compile there. Only for
// storing that release's pools is it today's, which may then gain what a new situation needs.
func memberSource(t *testing.T, commit, name string) []byte {
	if !*store || commit != releasedCommit(t) {
		return []byte(releasedSource(t, "xen/daemon/internal/compat/"+name))
	}
	source, err := os.ReadFile(name)
	require.NoError(t, err)
	return source
}

// skipWithout skips the test if a commit is not there.
func skipWithout(t *testing.T, commit string) {
	if exec.Command("git", "-C", repository, "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("the released commit %s is not in this checkout; a shallow clone needs git fetch --unshallow", commit)
	}
}

// checkOut returns a folder with the source tree of a commit.
func checkOut(t *testing.T, commit string) string {
	skipWithout(t, commit)
	packed, err := exec.Command("git", "-C", repository, "archive", "--format=zip", "-0", commit).Output()
	require.NoError(t, err)
	tree := t.TempDir()
	unzip(t, packed, tree)
	return tree
}

func unzip(t *testing.T, packed []byte, folder string) {
	archive, err := zip.NewReader(bytes.NewReader(packed), int64(len(packed)))
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(folder, archive))
}
