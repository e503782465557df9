package manpage

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// keysFile is the one place where the keys of holdfast.toml are described.
const keysFile = "docs/reference/configuration.md"

var (
	keyRow = regexp.MustCompile("(?m)^\\| (`.*?) \\| (.*?) \\| (.*) \\|$")
	link   = regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`)
)

// configPage returns the Markdown of holdfast.toml(5).
func configPage(source fs.FS) (string, error) {
	frame, err := fs.ReadFile(source, "xen/machine/package/holdfast.toml.5.md")
	if err != nil {
		return "", err
	}
	text, err := fs.ReadFile(source, keysFile)
	if err != nil {
		return "", err
	}
	_, table, _ := strings.Cut(string(text), "\n## Keys\n")
	table, _, _ = strings.Cut(table, "\n## ")
	var keys string
	for _, row := range keyRow.FindAllStringSubmatch(link.ReplaceAllString(table, "$1"), -1) {
		keys += definition(row[1], row[3]+" Default: "+strings.ToLower(row[2][:1])+row[2][1:]+".")
	}
	if keys == "" {
		return "", fmt.Errorf("%s has no table under the heading Keys", keysFile)
	}
	return strings.Replace(string(frame), "@KEYS@\n\n", keys, 1), nil
}
