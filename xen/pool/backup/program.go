package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// program is a destination that consists of shell scripts.
type program struct {
	store  string // gets a backup on its standard input
	fetch  string // prints the newest backup; may be empty
	forget string // deletes old ones; may be empty
}

// What can be wrong with a store script that succeeds. Only the first matters if there is a fetch script, whose evidence is better.
var (
	errUnread         = errors.New("the command ended before it had read the whole backup")
	errSeveralReaders = errors.New("several programs of the command each read a part of the backup. " +
		"Use ssh -n or </dev/null in the lines that do not store it, or give the destination a verify script")
	errDiscarded = errors.New("the command printed data to its standard output, which is discarded. " +
		"Redirect that, or give the destination a verify script")
	errUnwatched = errors.New("the kernel did not report which programs read the backup. Give the destination a verify script")
)

// usesTee matches a script that may well store what it prints.
var usesTee = regexp.MustCompile(`\btee\b`)

func (p program) prune(ctx context.Context, s series, _ time.Time) error {
	if p.forget == "" {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, stallTimeout, errStalled)
	defer cancel()
	cmd, output := s.command(ctx, "", p.forget)
	// Without the half interval, a backup that began late would put the oldest regular one out of range.
	cmd.Env = append(cmd.Env, fmt.Sprintf("HOLDFAST_KEEP_HOURS=%.0f", math.Round(s.History().Hours()+s.Every.Hours()/2)))
	for _, period := range []struct {
		variable string
		count    int
	}{{"HOLDFAST_KEEP_DAILY", s.Daily}, {"HOLDFAST_KEEP_WEEKLY", s.Weekly}, {"HOLDFAST_KEEP_MONTHLY", s.Monthly}} {
		if period.count > 0 && !strings.Contains(p.forget, period.variable) {
			return fmt.Errorf("its prune script does not mention %s, and would delete backups that the schedule keeps", period.variable)
		}
		cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%d", period.variable, period.count))
	}
	return outcome(ctx, cmd.Run(), output)
}

// pipeUpload is a script that reads a backup.
type pipeUpload struct {
	*watchedPipe
	program program
	series  series
	confirm *os.File // see guard

	ctx      context.Context
	kill     context.CancelCauseFunc
	stall    *time.Timer
	written  int64
	complete atomic.Bool // all data is in the pipe

	ended   chan struct{} // the following fields may be read once this is closed
	err     error
	printed discardedOutput
}

func (p program) begin(ctx context.Context, s series) (upload, error) {
	pipe, err := newWatchedPipe()
	if err != nil {
		return nil, err
	}
	confirmation, confirm, err := os.Pipe()
	if err != nil {
		pipe.close()
		return nil, err
	}
	defer confirmation.Close()
	u := &pipeUpload{watchedPipe: pipe, program: p, series: s, confirm: confirm, ended: make(chan struct{})}
	u.ctx, u.kill = context.WithCancelCause(ctx)
	u.stall = time.AfterFunc(stallTimeout, func() { u.kill(errStalled) })

	cmd, output := s.command(u.ctx, guard, p.store)
	cmd.Stdin, cmd.Stdout, cmd.ExtraFiles = u.input, &u.printed, []*os.File{confirmation, u.data}
	err = cmd.Start()
	_ = unix.SetNonblock(int(u.data.Fd()), true) // Start has made it blocking, and a deadline would not interrupt a write
	go func(err error) {
		defer close(u.ended)
		if err == nil {
			err = cmd.Wait()
		}
		u.err = outcome(u.ctx, err, output)
		if u.err == nil && (!u.complete.Load() || !u.isEmpty()) {
			u.err = errUnread
		}
		if u.err != nil {
			_ = confirm.Close() // the guard ends what the script has left running
		}
		_ = u.data.SetWriteDeadline(time.Now())
	}(err)
	return u, nil
}

func (u *pipeUpload) Write(b []byte) (int, error) {
	if len(b) > 0 {
		u.collectReaders() // leaves only the reads since the last write to examine
	}
	n, err := u.data.Write(b)
	if err != nil {
		<-u.ended // nothing else fails a write
		return n, u.err
	}
	u.written += int64(n)
	u.stall.Reset(stallTimeout)
	return n, nil
}

func (u *pipeUpload) commit(instant time.Time) (evidence, error) {
	if err := u.finishInput(); err != nil {
		return evidence{}, err
	}
	found, err := u.examine(instant)
	if err != nil {
		return evidence{}, unprovenError{err}
	}
	return found, nil
}

// examine looks for evidence that a script which has succeeded has stored the backup. No script is stopped for a lack of it, because
// it may divide or print its input on purpose.
func (u *pipeUpload) examine(instant time.Time) (evidence, error) {
	if u.program.fetch != "" {
		if err := u.readBack(instant); err != nil {
			return evidence{}, fmt.Errorf("verify: %w", err)
		}
		return evidence{verified: true}, nil
	}
	// Linux 6.1 may not report splice(2), which pv uses. If the known reader has not taken the end, there was such a second one.
	endWasSeen := u.collectReaders()
	hiddenReader := len(u.readers) > 0 && !endWasSeen
	discarded := u.printed.resemblesBackup(u.written)
	switch {
	case len(u.readers) > 1 || hiddenReader:
		return evidence{}, errSeveralReaders
	case discarded && !usesTee.MatchString(u.program.store):
		return evidence{}, errDiscarded
	case discarded:
		return evidence{doubt: errDiscarded}, nil
	case len(u.readers) == 0:
		return evidence{doubt: errUnwatched}, nil
	}
	return evidence{}, nil
}

// finishInput lets the script see the end of its input, and waits for it.
func (u *pipeUpload) finishInput() error {
	u.complete.Store(true)
	_, _ = u.confirm.WriteString("\n") // these fail only if the script has ended, and its result says why
	_ = u.data.Close()
	for {
		select {
		case <-u.ended:
			return u.err
		case <-time.After(100 * time.Millisecond):
			u.wakeOpeners()
		}
	}
}

// readBack runs the fetch script, and checks what that prints.
func (u *pipeUpload) readBack(instant time.Time) error {
	from, to := io.Pipe()
	cmd, output := u.series.command(u.ctx, "", u.program.fetch)
	cmd.Stdout = to
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		to.CloseWithError(outcome(u.ctx, cmd.Run(), output))
	}()
	u.stall.Reset(stallTimeout)
	err := u.series.verify(from, instant, func() error {
		u.stall.Reset(stallTimeout)
		return nil
	})
	u.kill(nil)
	_ = from.Close()
	<-ended
	return err
}

func (u *pipeUpload) close() {
	u.stall.Stop()
	u.kill(nil)
	<-u.ended
	_ = u.confirm.Close()
	u.watchedPipe.close()
}
