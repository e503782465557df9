//go:build linux

package main

import (
	"compress/gzip"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/cmd/holdfast/internal/manpage"
	"holdfast/xen/member"
)

var (
	roffFont   = regexp.MustCompile(`\\f[BIRP]|\\&`)
	manualLink = regexp.MustCompile(`(holdfast[\w.-]*)\((\d)\)`)
	daemonFlag = regexp.MustCompile(`flag\.[A-Z]\w+\((?:&[\w.]+, )?"([\w-]+)"`)
)

// writeManual returns the files of the manual pages, and the text of each by its name.
func writeManual(t *testing.T, root *cobra.Command) (files []string, texts map[string]string) {
	pages, err := manpage.All(root, os.DirFS("../.."), "1.2.3")
	require.NoError(t, err)
	folder := t.TempDir()
	require.NoError(t, pages.Write(folder))
	files, err = filepath.Glob(folder + "/*")
	require.NoError(t, err)
	texts = map[string]string{}
	for _, file := range files {
		packed, err := os.ReadFile(file)
		require.NoError(t, err)
		r, err := gzip.NewReader(strings.NewReader(string(packed)))
		require.NoError(t, err)
		roff, err := io.ReadAll(r)
		require.NoError(t, err)
		texts[strings.TrimSuffix(filepath.Base(file), ".gz")] = strings.NewReplacer(`\-`, "-", `\\`, `\`).Replace(roffFont.ReplaceAllString(string(roff), ""))
	}
	return files, texts
}

// TestManualPagesCoverCommands: each command has a page with all of its help, which no markup has swallowed.
func TestManualPagesCoverCommands(t *testing.T) {
	root := newHarness(nil).root()
	_, pages := writeManual(t, root)
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		name := strings.ReplaceAll(cmd.CommandPath(), " ", "-")
		want := append(strings.Split(cmd.Long, "\n"), name+" - "+cmd.Short, cmd.Example)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, usage := pflag.UnquoteUsage(f); !f.Hidden {
				want = append(want, "--"+f.Name, usage)
			}
		})
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				want = append(want, name+"-"+sub.Name()+"(1)")
				check(sub)
			}
		}
		for _, text := range want {
			assert.Contains(t, words(pages[name+".1"]), words(text), name)
		}
	}
	check(root)
	assert.NotContains(t, pages, "holdfast-removable.1", "it is hidden")
	for name, text := range pages {
		for _, found := range manualLink.FindAllStringSubmatch(text, -1) {
			assert.NotEmpty(t, pages[found[1]+"."+found[2]], "%s refers to %s", name, found[0])
		}
	}
}

// TestManualPagesCoverTheDaemon: every key of holdfast.toml and every flag of holdfastd has an entry.
func TestManualPagesCoverTheDaemon(t *testing.T) {
	_, pages := writeManual(t, newHarness(nil).root())
	hasEntry := func(page, term string) {
		entry := regexp.MustCompile(`(?m)^\.TP\n(.*, )?` + regexp.QuoteMeta(term) + `($|[ ,])`)
		assert.True(t, entry.MatchString(pages[page]), "%s has no entry for %s", page, term)
	}
	var check func(key string, of reflect.Type)
	check = func(key string, of reflect.Type) {
		switch of.Kind() {
		case reflect.Pointer:
			check(key, of.Elem())
		case reflect.Map:
			check(key+".NAME", of.Elem())
		case reflect.Struct:
			for field := range of.Fields() {
				name, _, _ := strings.Cut(field.Tag.Get("toml"), ",")
				check(key+"."+name, field.Type)
			}
		default:
			hasEntry("holdfast.toml.5", key[1:])
		}
	}
	check("", reflect.TypeFor[member.Config]())

	source, err := os.ReadFile("../holdfastd/main.go")
	require.NoError(t, err)
	flags := daemonFlag.FindAllStringSubmatch(string(source), -1)
	require.GreaterOrEqual(t, len(flags), 5)
	for _, found := range flags {
		hasEntry("holdfastd.8", "--"+found[1])
	}
}

func TestManualPagesAreValid(t *testing.T) {
	if _, err := exec.LookPath("mandoc"); err != nil {
		t.Skip("no mandoc here")
	}
	files, _ := writeManual(t, newHarness(nil).root())
	for _, file := range files { // given several files, mandoc decompresses only the first
		said, err := exec.Command("mandoc", "-T", "lint", "-W", "error", file).CombinedOutput()
		assert.NoError(t, err, "%s", said)
	}
}
