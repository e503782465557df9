package campaign

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Runner runs each plan in a process of its own, so that a daemon that panics or hangs fails only that plan.
type Runner struct {
	// Worker are the arguments with which this program calls Work.
	Worker []string
}

// hangTime is the real time after which a plan counts as hanging. A plan takes about a second of processor time.
const hangTime = 5 * time.Minute

// folderVariable names the folder in which a worker creates its pool. Its parent removes that, also after a crash.
const folderVariable = "HOLDFAST_PLAN_FOLDER"

// Run runs a plan, and returns its result and its trace.
func (r Runner) Run(ctx context.Context, p *Plan) (result Result, trace []byte, err error) {
	self, err := os.Executable()
	if err != nil {
		return result, nil, err
	}
	folder, err := tempFolder()
	if err != nil {
		return result, nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder)) }()
	limited, cancel := context.WithTimeout(ctx, hangTime)
	defer cancel()
	var out, log bytes.Buffer
	cmd := exec.CommandContext(limited, self, r.Worker...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(p.String()), &out, &log
	// With one thread the order of goroutines varies least, and no time goes into waking other threads.
	// TLS handshakes are a third of the work, and half of that is their post-quantum part.
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400", "GODEBUG=tlsmlkem=0", folderVariable+"="+folder)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for the campaign, and must not look like a crash
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }, 10*time.Second
	err = cmd.Run()
	_, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return result, nil, ctx.Err()
	case limited.Err() != nil:
		return Result{Rule: RuleCrash, Text: "the run hangs; its trace ends with the goroutines"}, log.Bytes(), nil
	case exited:
		return Result{Rule: RuleCrash, Text: lastWords(log.String()+out.String(), err)}, append(log.Bytes(), out.Bytes()...), nil
	case err != nil:
		return result, nil, fmt.Errorf("start a process for the plan: %w", err)
	}
	return result, log.Bytes(), json.NewDecoder(&out).Decode(&result)
}

// lastWords returns the line with which a process has crashed.
func lastWords(output string, exit error) string {
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
			return strings.TrimSpace(line)
		}
	}
	return "the run ended with " + exit.Error()
}

// Work runs the plan on standard input, and exits. The result goes to standard output, and the trace to standard error.
func (Runner) Work(holdfast CommandLine) {
	work := func(t *testing.T) {
		text, err := io.ReadAll(os.Stdin)
		if err != nil {
			t.Fatal(err)
		}
		p, err := Parse("standard input", string(text))
		if err != nil {
			t.Fatal(err)
		}
		result, err := Run(t, p, holdfast, os.Stderr)
		if err == nil {
			err = json.NewEncoder(os.Stdout).Encode(result)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	// Virtual time is available only to a test.
	os.Args = os.Args[:1]
	testing.Main(func(_, _ string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "Plan", F: work}}, nil, nil)
}
