package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/redact"
)

// stallTimeout is how long a script may take no input, or run on after the last, before it is killed.
const stallTimeout = 4 * time.Hour

var errStalled = fmt.Errorf("the command made no progress for %v", stallTimeout)

// launcher runs the script $1. The daemon is exempt from the OOM killer, and its scripts must not be.
const launcher = `{ echo 500 >/proc/self/oom_score_adj; } 2>/dev/null; exec nice bash -e -o pipefail -c "$1" 3<&- 4>&-`

// guard keeps a script from ever seeing the end of an incomplete backup, which restic or Borg would store as a whole one, even if the
// daemon is killed. It holds the script's input open as descriptor 4. Unless the daemon confirms the backup with a line on descriptor 3
// before it closes that, the guard kills the process group.
const guard = `{ read -r _ <&3 || kill -KILL 0; } </dev/null >/dev/null 2>&1 & `

// command returns a script's command, which is killed with its children when ctx ends.
func (s series) command(ctx context.Context, prefix, script string) (*exec.Cmd, *errorTail) {
	cmd, output := exec.CommandContext(ctx, "/bin/sh", "-c", prefix+launcher, "sh", script), &errorTail{}
	cmd.Env = []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root",
		"HOLDFAST_POOL=" + s.pool, "HOLDFAST_VM=" + s.vm, "HOLDFAST_ID=" + s.id,
		"HOLDFAST_KEEP=" + strconv.Itoa(s.Keep), "HOLDFAST_KEEP_HOURS=" + strconv.Itoa(int(s.History().Hours())),
	}
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = "/", output, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	cmd.WaitDelay = time.Second // a process that stays, such as the master connection of ssh, keeps stderr open
	return cmd, output
}

// outcome explains the result of a command.
func outcome(ctx context.Context, err error, output *errorTail) error {
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case output.String() != "":
		return fmt.Errorf("the command ended with %w: %s", err, output)
	}
	return fmt.Errorf("the command ended with %w", err)
}

// Far more of a script's errors is kept than shown, because a secret is recognized by what precedes it.
const (
	keptBytes  = 16 << 10
	shownBytes = 300
)

// errorTail keeps the end of a script's errors.
type errorTail struct{ tail []byte }

func (l *errorTail) Write(b []byte) (int, error) {
	l.tail = append(l.tail, b...)
	l.tail = l.tail[max(0, len(l.tail)-keptBytes):]
	return len(b), nil
}

// String returns it as one line of valid text that viewers may read.
func (l *errorTail) String() string {
	text := redact.Secrets(l.tail)
	text = text[max(0, len(text)-shownBytes):]
	separates := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(string(text), ""), separates), " ")
}

// discardedOutput is the standard output of a script that stores a backup.
type discardedOutput struct {
	bytes  int64
	binary bool
}

func (o *discardedOutput) Write(b []byte) (int, error) {
	o.bytes += int64(len(b))
	o.binary = o.binary || bytes.IndexByte(b, 0) >= 0
	return len(b), nil
}

// resemblesBackup tells a backup of some size, compressed or encoded, from messages and progress reports.
func (o *discardedOutput) resemblesBackup(size int64) bool {
	return o.binary || o.bytes > max(1<<20, size/100)
}
