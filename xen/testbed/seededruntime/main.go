// Command seededruntime writes an overlay for "go build -overlay" with which a plan on daemons runs the same way every time.
//
//	go run ./xen/testbed/seededruntime GOROOT FOLDER
//
// Virtual time and one thread are not enough for that. Go's runtime chooses at random among the ready cases of a select and among
// timers that expire together, shuffles maps, and switches goroutines by the real clock. It has no setting for any of these, so the
// overlay changes a few lines of the installed runtime.
//
// The changes are dormant unless a process starts with HOLDFAST_RUNTIME_SEED in its environment, as the workers of a campaign do.
// Then those choices, math/rand and the names of temporary files follow from the seed, a goroutine runs until it blocks, and garbage is
// collected only at GOMEMLIMIT. Such a process needs GOMAXPROCS=1. The order of a map with more than eight pointers as keys can
// still vary. Programs for hosts must not have the overlay, so .ci/run, which builds everything with it, removes them at its end.
//
// If the runtime cannot be changed, the overlay is empty and a warning says why. Plans then still run, but vary.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// edits each replace a text that occurs once in a file of the runtime. None adds a line, so stack traces keep their line numbers.
var edits = []struct{ file, old, new string }{
	{"rand.go", "globalRand.state.Init(*seed)", "seededInit(seed); globalRand.state.Init(*seed)"},
	{"rand.go", "func rand() uint64 {", "func rand() uint64 { if seeded { return seededRand() }"},
	{"rand.go", "func maps_rand() uint64 {", "func maps_rand() uint64 { if seeded { return seededMapOrder() }"},
	{"select.go", "cheaprandn(uint32(norder + 1))", "seededChoice() % uint32(norder + 1)"},
	{"time.go", "t.rand = cheaprand()", "t.rand = seededChoice()"},
	// This preempts goroutines that run for long, and takes the processor from those in a system call.
	{"proc.go", "func retake(now int64) uint32 {", "func retake(now int64) uint32 { if seeded { return 0 }"},
	// A mutex changes its order when a goroutine has waited for long.
	{"sema.go", "func internal_sync_nanotime() int64 {", "func internal_sync_nanotime() int64 { if seeded { return 1 }"},
	{"mgcpacer.go", "func readGOGC() int32 {", "func readGOGC() int32 { if seeded { return -1 }"},
}

// additions are appended to rand.go.
const additions = `
var seeded bool

// Each use has a sequence of its own, so that what a program does outside the synctest bubble changes nothing inside.
var seededBase, seededOutside, seededInside, seededChoices uint64

// seededInit runs before the runtime has copied the environment.
func seededInit(seed *[32]byte) {
	const prefix = "HOLDFAST_RUNTIME_SEED="
	for i := argc + 1; argv_index(argv, i) != nil; i++ {
		variable := gostringnocopy(argv_index(argv, i))
		if len(variable) <= len(prefix) || variable[:len(prefix)] != prefix {
			continue
		}
		seeded = true
		for _, digit := range variable[len(prefix):] {
			seededBase = seededHash(uint64(digit))
		}
		clear(seed[:])
		byteorder.LEPutUint64(seed[:], seededBase)
	}
}

// seededHash returns the nth number of the SplitMix64 sequence.
//
//go:nosplit
func seededHash(n uint64) uint64 {
	n = seededBase + n*0x9e3779b97f4a7c15
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}

//go:nosplit
func seededRand() uint64 {
	if getg().bubble == nil {
		seededOutside--
		return seededHash(seededOutside)
	}
	seededInside++
	return seededHash(seededInside)
}

func seededChoice() uint32 {
	if !seeded || getg().bubble == nil {
		return cheaprand()
	}
	seededChoices++
	return uint32(seededHash(seededChoices))
}

// seededMapOrder depends on the virtual time, and not on how many maps were used before.
func seededMapOrder() uint64 {
	if bubble := getg().bubble; bubble != nil {
		return seededHash(uint64(bubble.now))
	}
	return seededBase
}
`

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: seededruntime GOROOT FOLDER")
		os.Exit(2)
	}
	sources, err := editRuntime(os.Args[1])
	if err != nil {
		fmt.Fprintf(os.Stderr, "seededruntime: plans on daemons will NOT repeat exactly: %v\n", err)
	}
	if err := writeOverlay(os.Args[2], sources); err != nil {
		fmt.Fprintln(os.Stderr, "seededruntime:", err)
		os.Exit(1)
	}
}

// editRuntime returns the new text of each file that changes, by its path.
func editRuntime(goroot string) (map[string]string, error) {
	if runtime.GOOS != "linux" {
		return nil, errors.New("they need Linux")
	}
	if strings.HasPrefix(filepath.Base(goroot), "toolchain@") {
		return nil, errors.New("the go command allows no overlay for a toolchain that it has downloaded; install this version of Go")
	}
	folder := filepath.Join(goroot, "src", "runtime")
	sources := map[string]string{}
	for _, edit := range edits {
		path := filepath.Join(folder, edit.file)
		if sources[path] == "" {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			sources[path] = string(text)
		}
		if n := strings.Count(sources[path], edit.old); n != 1 {
			return nil, fmt.Errorf("%s has %q %d times; adapt seededruntime to this version of Go", path, edit.old, n)
		}
		sources[path] = strings.Replace(sources[path], edit.old, edit.new, 1)
	}
	sources[filepath.Join(folder, "rand.go")] += additions
	return sources, nil
}

// writeOverlay writes overlay.json and the files that it names.
func writeOverlay(folder string, sources map[string]string) error {
	folder, err := filepath.Abs(folder)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	replace := map[string]string{}
	for path, text := range sources {
		replace[path] = filepath.Join(folder, filepath.Base(path)+".txt") // or Go's tools would take the folder for a package
		if err := update(replace[path], text); err != nil {
			return err
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return update(filepath.Join(folder, "overlay.json"), string(overlay))
}

// update leaves a file alone that has the text already, because a build may be reading it.
func update(path, text string) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == text {
		return nil
	}
	return os.WriteFile(path, []byte(text), 0o644)
}
