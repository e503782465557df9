// Package manpage makes the manual pages of the packages: one for each command from its help, holdfast.toml(5) from the
// table of keys in docs/reference/configuration.md, and holdfastd(8) from its Markdown source. It has no state, and is never linked
// into the programs that are installed.
package manpage

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
)

// Pages are manual pages in roff, by file name, such as holdfast-status.1.
type Pages map[string]string

// All returns the pages for a tree of commands. source is the root of the source tree.
func All(root *cobra.Command, source fs.FS, version string) (Pages, error) {
	markdown := map[string]string{}
	addCommand(markdown, root)
	daemon, err := fs.ReadFile(source, "xen/machine/package/holdfastd.8.md")
	if err != nil {
		return nil, err
	}
	markdown["holdfastd.8"] = string(daemon)
	if markdown["holdfast.toml.5"], err = configPage(source); err != nil {
		return nil, err
	}
	pages := Pages{}
	for file, text := range markdown {
		pages[file] = render(file, text, version)
	}
	return pages, nil
}

// hyphen matches a hyphen, whether it is escaped or not.
var hyphen = regexp.MustCompile(`\\?-`)

// render returns a page in roff. It has no date, so that the same source gives the same package.
func render(file, markdown, version string) string {
	section := filepath.Ext(file)
	var page strings.Builder
	fmt.Fprintf(&page, ".TH %q %s \"\" \"Holdfast %s\" \"Holdfast Manual\"\n.nh\n.ad l\n",
		strings.ToUpper(strings.TrimSuffix(file, section)), section[1:], version)
	_, body, _ := strings.Cut(string(md2man.Render([]byte("# title\n\n"+markdown))), "\n.SH ")
	for line := range strings.Lines(".SH " + body) {
		switch {
		case line == "\n": // roff would add it to the space between paragraphs
		case line[0] == '.':
			page.WriteString(line)
		default: // groff prints a plain hyphen as a character that a shell does not take for one
			page.WriteString(hyphen.ReplaceAllLiteralString(line, `\-`))
		}
	}
	return page.String()
}

// Write stores the pages in a folder, compressed with gzip.
func (p Pages) Write(folder string) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	for file, text := range p {
		var packed bytes.Buffer
		w, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
		if err != nil {
			return err
		}
		_, err = w.Write([]byte(text))
		if err := errors.Join(err, w.Close()); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(folder, file+".gz"), packed.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}
