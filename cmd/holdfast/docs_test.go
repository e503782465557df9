//go:build !nolab

package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// page is one page of the manual.
type page struct {
	path, text string
	blocks     []block
}

// block is a piece of code on a page. A line "`NAME`:" before it gives it the name of a file.
type block struct{ language, file, text string }

var fence = regexp.MustCompile("(?ms)(?:^`([^`\n]+)`:\n\n)?^```(\\w*)\n(.*?)^```$")

// besideCode are the pages that are not in docs.
var besideCode = []string{
	"../../README.md",
	"../../engine/FORMATS.md",
	"../../reports/history/README.md",
	"../../scenarios/README.md",
	"../../xen/FORMATS.md",
	"../../xen/README.md",
	"../../xen/api/README.md",
	"../../xen/testbed/costbench/README.md",
	"../../xen/testbed/README.md",
	"../../xen/testbed/ftbench/README.md",
	"../../xen/lab/README.md",
	"../../xen/lab/baseline/README.md",
	"../../xen/lab/workloadbench/README.md",
}

// manual reads all pages.
func manual(t *testing.T) (pages []page) {
	t.Helper()
	paths, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	nested, err := filepath.Glob("../../docs/*/*.md")
	require.NoError(t, err)
	for _, path := range slices.Concat(paths, nested, besideCode) {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		p := page{path: path, text: string(text)}
		for _, found := range fence.FindAllStringSubmatch(p.text, -1) {
			p.blocks = append(p.blocks, block{found[2], found[1], found[3]})
		}
		pages = append(pages, p)
	}
	return pages
}

// TestDocsRun runs the blocks of language sh, each page in a folder of its own with the files that the page names.
func TestDocsRun(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	for _, p := range manual(t) {
		t.Run(strings.TrimPrefix(p.path, "../../"), func(t *testing.T) {
			folder := t.TempDir()
			require.NoError(t, os.Mkdir(filepath.Join(folder, "bin"), 0o755))
			require.NoError(t, os.Symlink(self, filepath.Join(folder, "bin", "holdfast")))
			for _, b := range p.blocks {
				if b.file != "" {
					write(t, folder, b.file, b.text)
				}
				if b.language != "sh" {
					continue
				}
				cmd := exec.Command("sh", "-ec", b.text)
				cmd.Dir, cmd.Env = folder, append(os.Environ(), asProgram+"=1", "GORACE=atexit_sleep_ms=0")
				out, err := cmd.CombinedOutput()
				require.NoError(t, err, "%s\n%s", b.text, out)
			}
		})
	}
}

var (
	inline  = regexp.MustCompile("`((?:bin/)?holdfast [^`]+|make [^`]+|go test [^`]+)`")
	prompt  = regexp.MustCompile(`^(?:[a-z]?\$ |sudo )`)
	comment = regexp.MustCompile(`\s+#.*`)
	setting = regexp.MustCompile(`^[A-Z_]+=\S+ `)
)

// commands returns every command line on a page.
func (p *page) commands() (lines []string) {
	for _, found := range inline.FindAllStringSubmatch(p.text, -1) {
		lines = append(lines, strings.ReplaceAll(found[1], `\|`, "|"))
	}
	for _, b := range p.blocks {
		for line := range strings.Lines(b.text) {
			line = comment.ReplaceAllString(prompt.ReplaceAllString(strings.TrimSpace(line), ""), "")
			lines = append(lines, setting.ReplaceAllString(line, ""))
		}
	}
	return lines
}

// TestDocsNameWhatExists: each command, flag, make target and test that a page names is there.
func TestDocsNameWhatExists(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	require.NoError(t, err)
	count := 0
	for _, p := range manual(t) {
		for _, line := range p.commands() {
			words := strings.Fields(line)
			if len(words) < 2 {
				continue
			}
			switch {
			case strings.TrimPrefix(words[0], "bin/") == "holdfast":
				count++
				checkCommand(t, p.path, words[1:])
			case words[0] == "make":
				count++
				assert.Contains(t, string(makefile), "\n"+words[1]+": ", "%s: %s", p.path, line)
			case words[0] == "go" && words[1] == "test":
				count++
				checkTest(t, p.path, line)
			}
		}
	}
	require.Greater(t, count, 100)
}

// checkCommand looks for a command and its flags.
func checkCommand(t *testing.T, path string, words []string) {
	t.Helper()
	root := newHarness(nil).root()
	if strings.ToUpper(words[0]) == words[0] { // a placeholder
		return
	}
	cmd, _, err := root.Find(words)
	if !assert.NoError(t, err, "%s: holdfast %v", path, words) {
		return
	}
	for i, word := range words {
		if cmd.Name() == "exec" && word == "holdfast" {
			checkCommand(t, path, words[i+1:])
			return
		}
		if word == "--" {
			return
		}
		if name, _, _ := strings.Cut(word, "="); strings.HasPrefix(name, "--") && name != "--help" {
			flag := cmd.Flags().Lookup(name[2:])
			if flag == nil {
				flag = cmd.InheritedFlags().Lookup(name[2:])
			}
			assert.NotNil(t, flag, "%s: %s has no flag %s", path, cmd.CommandPath(), name)
		}
	}
}

var (
	advice = regexp.MustCompile(`\bholdfast ([a-z][a-z-]*)`)
	// formatLine is the Go literal of a stored file's first line, which is no advice.
	formatLine = regexp.MustCompile(`^"holdfast [a-z]+ \d+\\n"$`)
)

// TestAdviceNamesWhatExists: each command that a member, this program or an alert tells people to run is there.
func TestAdviceNamesWhatExists(t *testing.T) {
	root, count := newHarness(nil).root(), 0
	look := func(path, text string) {
		for _, found := range advice.FindAllStringSubmatch(text, -1) {
			count++
			cmd, _, err := root.Find(found[1:])
			assert.True(t, err == nil && cmd != root, "%s: %s", path, found[0])
		}
	}
	folders := []string{"operate"}
	for folder := range strings.FieldsSeq(`daemon member member/setting member/cabling api api/* machine/package machine/setup
		base/* disk/* network/* core/* vm/* pool/* web/* observe/* ops/* ops/manage/*`) {
		folders = append(folders, "../../xen/"+folder)
	}
	for _, folder := range folders {
		paths, err := filepath.Glob(folder + "/*")
		require.NoError(t, err)
		require.NotEmpty(t, paths, folder)
		for _, path := range paths {
			if filepath.Ext(path) == ".yml" {
				text, err := os.ReadFile(path)
				require.NoError(t, err)
				look(path, string(text))
			}
			if filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				continue
			}
			parsed, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			ast.Inspect(parsed, func(n ast.Node) bool {
				if literal, is := n.(*ast.BasicLit); is && literal.Kind == token.STRING && !formatLine.MatchString(literal.Value) {
					look(path, literal.Value)
				}
				return true
			})
		}
	}
	require.Greater(t, count, 50)
}

var testLine = regexp.MustCompile(`(\./\S*).*?-(run|bench) '?([^' ]+)|-(run|bench) '?([^' ]+)'?.* (\./\S*)`)

// checkTest looks for the tests or benchmarks that a command selects.
func checkTest(t *testing.T, path, line string) {
	t.Helper()
	line = strings.Replace(line, "-run '^$' ", "", 1) // benchmarks only
	found := testLine.FindStringSubmatch(line)
	if found == nil {
		return
	}
	folder, kind, pattern := found[1], found[2], found[3]
	if folder == "" {
		folder, kind, pattern = found[6], found[4], found[5]
	}
	prefix := map[string]string{"run": "Test", "bench": "Benchmark"}[kind]
	pattern, _, _ = strings.Cut(pattern, "/")
	selects, err := regexp.Compile(pattern)
	require.NoError(t, err, line)
	there := false
	root := filepath.Join("../..", strings.TrimSuffix(folder, "..."))
	require.NoError(t, filepath.WalkDir(root, func(name string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() && name != root && !strings.HasSuffix(folder, "...") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, d := range file.Decls {
			f, is := d.(*ast.FuncDecl)
			there = there || is && strings.HasPrefix(f.Name.Name, prefix) && selects.MatchString(f.Name.Name)
		}
		return nil
	}))
	assert.True(t, there, "%s: nothing is selected by: %s", path, line)
}

var (
	linked  = regexp.MustCompile(`\]\(([^):]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	dropped = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// TestDocsLinks: each link leads to a file, and to a heading if it names one.
func TestDocsLinks(t *testing.T) {
	for _, p := range manual(t) {
		for _, found := range linked.FindAllStringSubmatch(p.text, -1) {
			file, anchor, _ := strings.Cut(found[1], "#")
			to := p.path
			if file != "" {
				to = filepath.Join(filepath.Dir(p.path), file)
			}
			text, err := os.ReadFile(to)
			if info, e := os.Stat(to); e == nil && info.IsDir() {
				continue
			}
			if !assert.NoError(t, err, p.path) || anchor == "" {
				continue
			}
			var anchors []string
			for _, h := range heading.FindAllStringSubmatch(string(text), -1) {
				anchors = append(anchors, strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
			}
			assert.Contains(t, anchors, anchor, "%s: %s", p.path, found[1])
		}
	}
}
