package operate

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// holdfast runs one command as main does.
func holdfast(t *testing.T, socket string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var out bytes.Buffer
	stderr, code = run(ctx, &out, socket, args...)
	t.Logf("$ holdfast %s\n%s%s(exit %d)", strings.Join(args, " "), out.String(), stderr, code)
	return out.String(), stderr, code
}

func run(ctx context.Context, out io.Writer, socket string, args ...string) (stderr string, code int) {
	var errs bytes.Buffer
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(Commands(Terminal{In: strings.NewReader(""), Out: out, Err: &errs, Now: time.Now, Dial: daemontest.Client})...)
	root.SetOut(io.Discard)
	root.SetArgs(append([]string{args[0], "--socket", socket}, args[1:]...))
	err := root.ExecuteContext(ctx)
	var exit *Exit
	switch {
	case errors.As(err, &exit):
		code = exit.Code
	case err != nil:
		code = exitUsage
	}
	if err != nil && err.Error() != "" {
		errs.WriteString("holdfast: " + err.Error() + "\n")
	}
	return errs.String(), code
}

// reader reads what a command prints until it has seen what it waits for, and then presses Ctrl-C.
type reader struct {
	text  strings.Builder
	want  string
	enter context.CancelFunc
}

func (r *reader) Write(b []byte) (int, error) {
	r.text.Write(b)
	if strings.Contains(r.text.String(), r.want) {
		r.enter()
	}
	return len(b), nil
}

// watch runs a command that goes on until it prints want.
func watch(t *testing.T, socket, want string, args ...string) (ended func()) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	r, code := &reader{want: want, enter: cancel}, make(chan int, 1)
	go func() {
		_, c := run(ctx, r, socket, args...)
		code <- c
	}()
	return func() {
		t.Helper()
		require.Equal(t, exitInterrupted, <-code)
		require.Contains(t, r.text.String(), want)
	}
}

// counted has the guest count, and demands that it has forgotten nothing that it told before.
func counted(t *testing.T, p *daemontest.Pool, last *uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	count, err := p.Network.Count(ctx, "db")
	require.NoError(t, err)
	require.Greater(t, count, *last, "the guest has forgotten what it told a client")
	*last = count
}

// TestNightOfAPool is what a pool is for: a guest is taken in, its host dies for good, and it goes on with all that it ever told anybody.
func TestNightOfAPool(t *testing.T) { daemontest.Virtual(t, testNightOfAPool) }

func testNightOfAPool(t *testing.T) {
	p := daemontest.Start(t)
	var last uint64
	require.NoError(t, p.A.Host.Start("db"))
	counted(t, p, &last)
	config := filepath.Join(t.TempDir(), "db.cfg")
	require.NoError(t, os.WriteFile(config, []byte("name = \"db\"\nmemory = 1\n"), 0o600))

	out, _, code := holdfast(t, p.A.Socket, "protect", "db", "ft", "--from", config, "--when-ready")
	require.Zero(t, code)
	require.Contains(t, out, "db is redundant at level ft")
	p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
	out, _, code = holdfast(t, p.W.Socket, "status")
	require.Zero(t, code, "every member comes to know it")
	require.Contains(t, out, "Any one host may fail.")
	for range 20 {
		counted(t, p, &last)
	}
	out, _, code = holdfast(t, p.B.Socket, "migrate", "db")
	require.Zero(t, code)
	require.Contains(t, out, "db now runs on b.")
	for range 20 {
		counted(t, p, &last)
	}
	_, _, code = holdfast(t, p.A.Socket, "migrate", "db", "--when-ready")
	require.Zero(t, code)
	_, _, code = holdfast(t, p.B.Socket, "protect", "db", "ft")
	require.Zero(t, code, "it is redundant again")

	watched := watch(t, p.B.Socket, "If b fails now, db stops until b is back.", "status", "--watch")
	followed := watch(t, p.W.Socket, "db resumed on b from its last checkpoint.", "events", "--follow", "--since", "0s")
	p.A.PowerOff()
	for range 20 {
		counted(t, p, &last)
	}
	watched()
	followed()
	out, _, code = holdfast(t, p.B.Socket, "status")
	require.Equal(t, exitRefused, code)
	require.Contains(t, out, "NOT REDUNDANT")
	out, _, code = holdfast(t, p.B.Socket, "events")
	require.Zero(t, code)
	require.Contains(t, out, "a is unreachable on all links.")
	require.Contains(t, out, "db resumed on b from its last checkpoint.")
}

// TestBadInput: one clear line with the next step, and the exit code that says what kind of trouble it is.
func TestBadInput(t *testing.T) { daemontest.Virtual(t, testBadInput) }

func testBadInput(t *testing.T) {
	p := daemontest.Start(t)
	require.NoError(t, p.A.Host.Start("db"))
	folder := t.TempDir()
	config := filepath.Join(folder, "db.cfg")
	require.NoError(t, os.WriteFile(config, []byte("name = \"db\"\n"), 0o600))
	other := filepath.Join(folder, "other.cfg")
	require.NoError(t, os.WriteFile(other, []byte("name = \"mail\"\n"), 0o600))
	_, _, code := holdfast(t, p.A.Socket, "protect", "db", "ft", "--from", config, "--when-ready")
	require.Zero(t, code)

	for _, c := range []struct {
		name, socket string
		args         []string
		code         int
		want         []string
	}{
		{"misspelt VM", p.A.Socket, []string{"migrate", "dbb"}, exitRefused, []string{"no VM dbb", "Did you mean db?"}},
		{"misspelt host", p.A.Socket, []string{"maintain", "x"}, exitRefused, []string{"no member x", "a, b and w"}},
		{"misspelt name", p.A.Socket, []string{"status", "dbb"}, exitUsage, []string{"did you mean db?"}},
		{"events of nothing", p.A.Socket, []string{"events", "dbb"}, exitUsage, []string{"nothing is known of dbb"}},
		{"unknown level", p.A.Socket, []string{"protect", "db", "fft"}, exitUsage, []string{`no level "fft"`, "restart, ha, ft"}},
		{"no level", p.A.Socket, []string{"protect", "db"}, exitUsage, []string{"a VM and a level"}},
		{"guest of another host", p.B.Socket, []string{"protect", "mail", "ft", "--from", other}, exitRefused, []string{"No VM mail is running on b"}},
		{"on the witness", p.W.Socket, []string{"protect", "mail", "ft", "--from", other}, exitRefused, []string{"w is the witness"}},
		{"configuration of another guest", p.A.Socket, []string{"protect", "mail", "ft", "--from", config}, exitRefused, []string{"for a VM named db, not mail"}},
		{"no configuration", p.A.Socket, []string{"protect", "mail", "ft"}, exitRefused, []string{"no VM mail", "--from FILE"}},
		{"misspelt VM to protect", p.A.Socket, []string{"protect", "dbb", "ft"}, exitRefused, []string{"Did you mean db? To add a new VM"}},
		{"forget what runs", p.A.Socket, []string{"forget", "db", "--confirm", "db"}, exitRefused, []string{"db is not switched off", "holdfast stop db"}},
		{"forget without the name", p.A.Socket, []string{"forget", "db"}, exitUsage, []string{"--confirm db"}},
		{"forget with another name", p.A.Socket, []string{"forget", "db", "--confirm", "mail"}, exitUsage, []string{"mail is not db"}},
		{"second copy elsewhere", p.A.Socket, []string{"protect", "db", "ft", "--second", "x"}, exitRefused, []string{`no host "x"`}},
		{"last but one host", p.A.Socket, []string{"leave", "b"}, exitRefused, []string{"Without b the pool would have only one host and could not protect any VM.", "holdfast invite host NAME"}},
		{"work on the witness", p.A.Socket, []string{"maintain", "w"}, exitRefused, []string{"w is the witness and runs no VMs"}},
		{"no daemon", filepath.Join(folder, "none.sock"), []string{"status"}, exitNoAnswer, []string{"cannot reach the daemon", "systemctl start holdfastd"}},
	} {
		out, errs, code := holdfast(t, c.socket, c.args...)
		require.Equal(t, c.code, code, c.name)
		require.Empty(t, out, c.name)
		for _, part := range c.want {
			require.Contains(t, errs, part, c.name)
		}
	}

	_, _, code = holdfast(t, p.A.Socket, "migrate", "db", "--dry-run")
	require.Zero(t, code)
	out, _, code := holdfast(t, p.A.Socket, "status", "db")
	require.Zero(t, code)
	require.Contains(t, out, "db is redundant at level ft: if a host fails, it keeps running without a reboot.\n\nVM ")
	out, _, _ = holdfast(t, p.A.Socket, "status", "db", "--json")
	require.Contains(t, out, `"runsOn":`, "nothing was moved")

	p.B.Stop()
	p.W.Stop()
	p.A.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
	_, errs, code := holdfast(t, p.A.Socket, "protect", "db", "ha")
	require.Equal(t, exitNoAnswer, code)
	require.Contains(t, errs, "a has no quorum")
	out, _, code = holdfast(t, p.A.Socket, "status")
	require.Equal(t, exitNoAnswer, code)
	require.Contains(t, out, "NO QUORUM")
	require.Contains(t, out, "db is blocked until b or w is back")
}

// TestRestartOfDaemons: guests go on without their daemons, and are theirs again afterwards.
func TestRestartOfDaemons(t *testing.T) { daemontest.Virtual(t, testRestartOfDaemons) }

func testRestartOfDaemons(t *testing.T) {
	p := daemontest.Start(t)
	var last uint64
	require.NoError(t, p.A.Host.Start("db"))
	config := filepath.Join(t.TempDir(), "db.cfg")
	require.NoError(t, os.WriteFile(config, []byte("name = \"db\"\n"), 0o600))
	_, _, code := holdfast(t, p.A.Socket, "protect", "db", "ft", "--from", config, "--when-ready")
	require.Zero(t, code)
	counted(t, p, &last)
	for _, m := range []*daemontest.Member{p.B, p.A} {
		m.Stop()
		m.Start()
		counted(t, p, &last)
		_, _, code = holdfast(t, m.Socket, "protect", "db", "ft", "--when-ready")
		require.Zero(t, code, "it is redundant again")
	}
	out, _, _ := holdfast(t, p.A.Socket, "events")
	require.Contains(t, out, "root asked to protect db", "what earlier lives told is kept")
}

// TestLifeOfAVM gives each of the other orders.
func TestLifeOfAVM(t *testing.T) { daemontest.Virtual(t, testLifeOfAVM) }

func testLifeOfAVM(t *testing.T) {
	p := daemontest.Start(t)
	var last uint64
	config := filepath.Join(t.TempDir(), "db.cfg")
	require.NoError(t, os.WriteFile(config, []byte("name = \"db\"\n"), 0o600))
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"protect", "db", "ha", "--from", config, "--boot"}, "db is redundant at level ha"},
		{[]string{"maintain", "a"}, "No VM runs on a any more"},
		{[]string{"resume", "a"}, "a is back in service."},
		{[]string{"protect", "db", "restart"}, "db is redundant at level restart"},
		{[]string{"protect", "db", "none"}, "db has level none."},
		{[]string{"status"}, "db has level none and stops with its host."},
		{[]string{"clear"}, "back in service."},
		{[]string{"stop", "db"}, "db is switched off"},
		{[]string{"start", "db"}, "db runs on"},
		{[]string{"clear", "--no-wait"}, "Accepted."},
		{[]string{"stop", "db"}, "db is switched off"},
		{[]string{"forget", "db", "--confirm", "db", "--when-ready"}, "Its disks stay where they are."},
		{[]string{"events", "db"}, "asked to switch db off."},
	} {
		out, _, code := holdfast(t, p.A.Socket, step.args...)
		require.Zero(t, code, step.args)
		require.Contains(t, out, step.want)
		if step.args[0] == "protect" {
			counted(t, p, &last)
			last = 0 // what is booted counts anew
		}
	}
	out, _, code := holdfast(t, p.B.Socket, "status")
	require.Zero(t, code)
	require.Contains(t, out, "no VM is protected yet")
}

func TestInvite(t *testing.T) { daemontest.Virtual(t, testInvite) }

func testInvite(t *testing.T) {
	p := daemontest.Start(t)
	out, _, code := holdfast(t, p.B.Socket, "invite", "host", "c")
	require.Zero(t, code)
	fields := strings.Fields(out)
	token, err := member.ParseToken(fields[len(fields)-1])
	require.NoError(t, err)
	identity, err := member.JoinOver(t.Context(), p.Links, token, "ignored", [model.NumLinks]string{"", "", "127.0.0.1:1"})
	require.NoError(t, err)
	require.Equal(t, "c", identity.Name)
	_, err = member.JoinOver(t.Context(), p.Links, token, "again", [model.NumLinks]string{"", "", "127.0.0.1:1"})
	require.ErrorIs(t, err, member.ErrRefused, "a token counts once")
	_, errs, code := holdfast(t, p.A.Socket, "invite", "guest")
	require.Equal(t, exitUsage, code)
	require.Contains(t, errs, "host|witness")
}
