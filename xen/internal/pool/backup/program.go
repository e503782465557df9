package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unicode"

	"golang.org/x/sys/unix"
)

// program is a destination that consists of two shell scripts.
type program struct {
	store  string // gets a backup on its standard input
	forget string // deletes old ones; may be empty
}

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

func (p program) prune(ctx context.Context, s series, _ time.Time) error {
	if p.forget == "" {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, stallTimeout, errStalled)
	defer cancel()
	cmd, output := s.command(ctx, "", p.forget)
	return outcome(ctx, cmd.Run(), output)
}

// pipeUpload is a script that reads a backup.
type pipeUpload struct {
	data, confirm *os.File
	kill          context.CancelCauseFunc
	stall         *time.Timer
	complete      atomic.Bool // all data is in the pipe

	ended chan struct{}
	err   error // is set before ended is closed
}

func (p program) begin(ctx context.Context, s series) (upload, error) {
	input, data, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	confirmation, confirm, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, input.Close(), data.Close())
	}
	defer confirmation.Close()
	u := &pipeUpload{data: data, confirm: confirm, ended: make(chan struct{})}
	ctx, u.kill = context.WithCancelCause(ctx)
	u.stall = time.AfterFunc(stallTimeout, func() { u.kill(errStalled) })
	cmd, output := s.command(ctx, guard, p.store)
	cmd.Stdin, cmd.ExtraFiles = input, []*os.File{confirmation, data}
	err = cmd.Start()
	go func(err error) {
		defer close(u.ended)
		defer input.Close() // fails a write that waits
		if err == nil {
			err = cmd.Wait()
		}
		if u.err = outcome(ctx, err, output); u.err == nil && (!u.complete.Load() || !isEmpty(input)) {
			u.err = errors.New("the command ended before it had read the whole backup")
		}
		_ = confirm.Close() // the guard ends what a failed script has left running, which may hold the pipe open
	}(err)
	return u, nil
}

func isEmpty(pipe *os.File) bool {
	unread, err := unix.IoctlGetInt(int(pipe.Fd()), unix.TIOCINQ)
	return err == nil && unread == 0
}

func (u *pipeUpload) Write(b []byte) (int, error) {
	n, err := u.data.Write(b)
	if u.stall.Reset(stallTimeout); err != nil {
		<-u.ended // nothing else breaks the pipe
		return n, u.err
	}
	return n, nil
}

func (u *pipeUpload) commit(time.Time) error {
	u.complete.Store(true)
	_, _ = u.confirm.WriteString("\n") // these fail only if the script has ended, and its result says why
	_ = u.data.Close()
	<-u.ended
	return u.err
}

func (u *pipeUpload) close() {
	u.stall.Stop()
	u.kill(nil)
	<-u.ended
	_ = u.data.Close()
}

// errorTail keeps the end of a script's errors.
type errorTail struct{ tail []byte }

func (l *errorTail) Write(b []byte) (int, error) {
	const most = 300
	l.tail = append(l.tail, b...)
	l.tail = l.tail[max(0, len(l.tail)-most):]
	return len(b), nil
}

// String returns it as one line of valid text.
func (l *errorTail) String() string {
	separates := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(string(l.tail), ""), separates), " ")
}
