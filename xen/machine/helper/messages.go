//go:build linux

package helper

import (
	"regexp"
	"slices"
	"strings"
)

// quotedLines is how many of a program's messages an error quotes.
const quotedLines = 5

var (
	// commandLine is what program.Exec puts before a program's messages.
	commandLine = regexp.MustCompile(`^.*?: exit status \d+: `)
	// packageFailure follows its cause. dpkg then goes on with other packages, whose messages would hide that.
	packageFailure = regexp.MustCompile(`dpkg: error processing .*\n.*`)
	// noise matches messages that follow a failure, and say nothing about its cause.
	noise = regexp.MustCompile(`^(E: Sub-process|E: Some (index )?files failed|Errors were encountered|Refer to the mount|debconf:|N: |\S*$)` +
		`|^(- \w+:|Hashes of|Last modification|Release file created)`)
)

// lastMessages returns the last meaningful lines of a program that has failed, as one line.
func lastMessages(err error) string {
	var lines []string
	messages := commandLine.ReplaceAllString(err.Error(), "")
	if first := packageFailure.FindStringIndex(messages); first != nil {
		messages = messages[:first[1]]
	}
	for line := range strings.Lines(messages) {
		line = strings.TrimSpace(line)
		if !noise.MatchString(line) && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return printable(err.Error())
	}
	return printable(strings.Join(lines[max(0, len(lines)-quotedLines):], " "))
}

// printable makes a text fit for a response, which cannot be encoded with invalid UTF-8.
func printable(text string) string { return strings.ToValidUTF8(strings.TrimSpace(text), "?") }
