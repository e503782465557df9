package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"time"

	"holdfast/xen/base/redact"
)

// Versions is the source with the version of this program.
func Versions(program, version string) Source {
	return Source{"versions.txt", "the version of " + program, func(context.Context) ([]byte, error) {
		return fmt.Appendf(nil, "%s %s, built with %s for %s/%s\n", program, cmp.Or(version, "(unknown)"), runtime.Version(), runtime.GOOS, runtime.GOARCH), nil
	}}
}

// comment matches to the end of the line. No valid setting but a path can contain a "#".
var comment = regexp.MustCompile(`#.*`)

// ConfigFile is the source with a machine's holdfast.toml. People note all sorts of things in comments, so those are left out.
// It is not parsed, because a mistake in it may be why the daemon is down.
func ConfigFile(path string) Source {
	return Source{"holdfast.toml", "the machine's settings, without comments", func(context.Context) ([]byte, error) {
		text, err := ReadEnd(path)
		// A password in a backup script may contain a "#", and would no longer be recognized without its end.
		return comment.ReplaceAll(redact.Secrets(text), nil), err
	}}
}

// ReadEnd returns as much of the end of a file as a bundle can take.
func ReadEnd(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var end tail
	_, err = io.Copy(&end, f)
	return end, err
}

// JournalFile is the name of the file with the daemon's log.
const JournalFile = "journal.txt"

// commands change nothing. "xl list --long" must not be among them: it prints the guests' passwords.
var commands = []struct{ file, line string }{
	{JournalFile, "journalctl --no-pager --output=short-iso-precise --lines=10000 --unit=holdfastd"},
	{"uname.txt", "uname -a"},
	{"xl-info.txt", "xl info"},
	{"xl-list.txt", "xl list"},
	{"xl-dmesg.txt", "xl dmesg"},
	{"ip-address.txt", "ip -details -statistics address"},
	{"ip-route.txt", "ip route show table all"},
	{"tc-qdisc.txt", "tc -statistics qdisc show"},
}

// Commands returns a source for the output of each of the system's tools.
func Commands() (sources []Source) {
	for _, c := range commands {
		sources = append(sources, Source{c.file, c.line, func(ctx context.Context) ([]byte, error) { return output(ctx, strings.Fields(c.line)) }})
	}
	return sources
}

func output(ctx context.Context, words []string) ([]byte, error) {
	var end tail
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &end, &end, time.Second
	err := cmd.Run()
	if errors.Is(err, exec.ErrNotFound) {
		err = fmt.Errorf("%s is not installed", words[0])
	}
	return end, err
}

// tail keeps the end of what is written to it. It keeps more than MaxFileBytes, so that a file is known to be truncated.
type tail []byte

func (t *tail) Write(data []byte) (int, error) {
	if *t = append(*t, data...); len(*t) > 2*MaxFileBytes {
		*t = append((*t)[:0], (*t)[len(*t)-MaxFileBytes-1:]...)
	}
	return len(data), nil
}
