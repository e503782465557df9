package qualify

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/reports/render"
	"holdfast/scenarios/script"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

func (w *world) awaitRedundancy() {
	w.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && member(s, "b").State == v1.Member_WELL })
}

// named returns built-in steps with few clients, so that virtual time passes quickly.
func named(names ...string) []Step {
	steps := slices.DeleteFunc(BuiltIn(len(names) > 0), func(s Step) bool { return len(names) > 0 && !slices.Contains(names, s.Name()) })
	for _, s := range steps {
		s.Script.Clients[0].Rate = 10
	}
	return steps
}

func (w *world) run(steps []Step) *reports.Run {
	w.t.Helper()
	require.NoError(w.t, w.config.Complete(w.t.Context()))
	report := &reports.Run{}
	leftover, err := Run(w.t.Context(), &w.config, steps, report)
	require.NoError(w.t, err)
	require.NoError(w.t, leftover)
	require.Empty(w.t, w.leftovers())
	return report
}

// leftovers returns all that has to do with a qualification, but for events.
func (w *world) leftovers() (left []string) {
	s := w.A.Status()
	for _, vm := range s.Vms {
		left = append(left, vm.Name)
	}
	for _, m := range s.Mutes {
		left = append(left, m.Name)
	}
	require.NoError(w.t, filepath.WalkDir(filepath.Dir(w.A.Socket), func(path string, _ fs.DirEntry, _ error) error {
		left = append(left, path)
		return nil
	}))
	return slices.DeleteFunc(append(left, w.guest()), func(name string) bool { return !strings.Contains(name, "qualify") })
}

func (w *world) doctor() (text string) {
	answer, err := api.ServiceClient(w.config.Pool, rpc.NewDiagnosticsClient).Doctor(w.t.Context(), connect.NewRequest(&v1.DoctorRequest{}))
	require.NoError(w.t, err)
	for _, f := range answer.Msg.Findings {
		if f.Check == "qualification" {
			text += f.Severity.String() + " " + f.Text + "\n"
		}
	}
	return text
}

func requirePassed(t *testing.T, report *reports.Run, steps int) {
	t.Helper()
	for _, s := range report.Scenarios {
		require.Equal(t, reports.Pass, s.Outcome, "%s: %v", s.Name, s.Failures)
	}
	require.Len(t, report.Scenarios, steps)
}

func TestDefaultRun(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorld(t)
		w.B.ProtectDisk("db", "ft", 1<<20)
		w.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").GetState() == v1.VM_REDUNDANT })
		before := vmOf(w.A.Status(), "db").Revision

		report := w.run(named())
		requirePassed(t, report, 14)
		require.Equal(t, before, vmOf(w.A.Status(), "db").Revision, "nothing has happened to the other VM")
		require.Equal(t, int64(10), report.Totals.Promotions)
		require.Equal(t, int64(4), report.Totals.Restarts)
		require.Equal(t, 8, report.Totals.RTO.Count)
		require.Len(t, report.Qualification.Costs, 10)

		for _, form := range []func(io.Writer, *reports.Run) error{render.Page, render.JUnit, render.Certificate} {
			var text bytes.Buffer
			require.NoError(t, form(&text, report))
			require.Contains(t, text.String(), "Test CPU")
			require.Contains(t, text.String(), "cooperative")
			require.NotContains(t, text.String(), "SECRET")
		}
		require.Equal(t, "PASSED All hosts are qualified. That did not include resets of a and b.\n", w.doctor())
		writeFiles(t, w.B.SystemRoot, map[string]string{"proc/sys/kernel/osrelease": "6.2.0"})
		require.Contains(t, w.doctor(), "b has changed since it was qualified on 2000-01-01: the kernel from 6.1.0 to 6.2.0.")
	})
}

func TestFailuresNameTheirCause(t *testing.T) {
	for _, c := range []struct {
		step, rule, text string
		spoil            func(*world)
	}{
		{"pvh-ft-failover-transparent", "R1", "output was released before its checkpoint was acknowledged", func(w *world) { w.ungated = true }},
		{"pvh-ha-crash", "R4", "writes completed before the second copy had them", func(w *world) { w.ungated = true }},
		{"hvm-ha-crash", "R2", "every lease has run out", func(w *world) { w.leaky = true }},
		{"pvh-restart-crash", "history", "", func(w *world) { w.forgetful = true }},
		{"pvh-ft-move-cooperative", "R13", "the guest found that its AVX is broken", func(w *world) { w.finding = "its AVX is broken" }},
		{"pvh-ha-move", "undecided", "the guest's wall clock advanced by", func(w *world) { w.clockSpeed = 3 }},
	} {
		daemontest.RunVirtual(t, c.step, func(t *testing.T) {
			w := newWorld(t)
			w.config.Say = func(text string) {
				if strings.HasPrefix(text, "running") {
					w.change(func() { c.spoil(w) })
				}
			}
			report := w.run(named(c.step, "pvh-ha-host-loss"))
			require.Contains(t, report.Skipped[0].Reason, "an earlier step has failed")
			result := report.Scenarios[0]
			require.Equal(t, c.rule, result.Failures[0].Rule)
			require.Contains(t, result.Failures[0].Text, c.text)
			if c.rule == "undecided" {
				require.Equal(t, reports.Inconclusive, result.Outcome)
				require.NotContains(t, w.doctor(), "qualifi")
				return
			}
			require.Equal(t, reports.Safety, result.Outcome)
			require.Contains(t, w.doctor(), "WARNING a failed its qualification")
		})
	}
}

func TestCrashBetweenStepsFails(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorld(t)
		w.config.Say = func(text string) {
			if text == "protecting the guest at level ft" {
				w.change(func() { w.boots++ })
			}
		}
		report := w.run(named("pvh-ha-crash", "pvh-ft-move-transparent"))
		require.Equal(t, reports.Pass, report.Scenarios[0].Outcome)
		require.Equal(t, reports.Safety, report.Scenarios[1].Outcome)
		require.Contains(t, report.Scenarios[1].Failures[0].Text, "while it was being prepared")
	})
}

func TestTransparentStepsAreSkippedWithTheReason(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorld(t)
		w.B.Host.SetTransparency(memory.Transparency{Offered: true, Obstacle: "its kernel is too new"})
		report := w.run(named("pvh-ft-failover-transparent", "pvh-ft-failover-cooperative", "pvh-ft-host-loss-transparent"))
		requirePassed(t, report, 1)
		require.Empty(t, report.Qualification.Resets)
		require.Contains(t, report.Skipped[0].Reason, "its kernel is too new")
		require.Contains(t, w.doctor(), "ADVICE a was qualified only in part")
	})
}

func TestInterruptLeavesNothing(t *testing.T) {
	for _, after := range []time.Duration{time.Nanosecond, 500 * time.Millisecond, 3 * time.Second, 7 * time.Second, 14 * time.Second, 17 * time.Second} {
		daemontest.RunVirtual(t, after.String(), func(t *testing.T) {
			w := newWorld(t)
			require.NoError(t, w.config.Complete(t.Context()))
			ctx, cancel := context.WithTimeout(t.Context(), after)
			defer cancel()
			var report reports.Run
			leftover, err := Run(ctx, &w.config, named("pvh-ft-failover-transparent", "hvm-ha-crash"), &report)
			require.Len(t, report.Skipped, 2-len(report.Scenarios), "the report names what has not run")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NoError(t, leftover)
			require.Empty(t, w.leftovers())
			require.Contains(t, w.doctor(), "NOT_APPLICABLE", "no result was recorded")
		})
	}
}

func TestHostsCleanUpAfterAKilledCommand(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		w.A.Settings = "cmdline = 'holdfast.probe=temporary'\n" // as if a probe's configuration had been the template
		w.A.Protect("qualify-mine", "ha")
		client, run := api.ServiceClient(w.config.Pool, rpc.NewQualificationClient), &v1.QualificationRun{Id: "firstrun", Partner: "b"}
		_, err := client.Begin(ctx, connect.NewRequest(run))
		require.NoError(t, err)
		created, err := client.CreateProbe(ctx, connect.NewRequest(&v1.CreateProbeRequest{Run: run, Type: pvh, MemoryMib: 1, Vcpus: 1, Bridge: "br0"}))
		require.NoError(t, err)
		require.Contains(t, w.leftovers(), created.Msg.Vm)

		_, err = client.Inject(ctx, connect.NewRequest(&v1.InjectRequest{Run: run, Vm: "qualify-mine", Fault: v1.InjectRequest_DESTROY}))
		require.ErrorContains(t, err, "is not a probe guest")
		_, err = client.Begin(ctx, connect.NewRequest(&v1.QualificationRun{Id: "secondrun", Partner: "b"}))
		require.ErrorContains(t, err, "another qualification is running")

		_, err = w.config.do(ctx, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: created.Msg.Vm}}})
		require.NoError(t, err, "as by a clean-up that was interrupted")
		w.B.Stop()
		time.Sleep(3 * time.Minute)
		w.B.Start()
		time.Sleep(3 * time.Minute)
		require.Equal(t, []string{"qualify-mine", "qualify-mine"}, w.leftovers(), "the operator's VM and its domain")
	})
}

// A deletion that is interrupted leaves what forget does.
func TestHostsCompleteAnInterruptedDeletion(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		client, run := api.ServiceClient(w.config.Pool, rpc.NewQualificationClient), &v1.QualificationRun{Id: "firstrun", Partner: "b"}
		_, err := client.Begin(ctx, connect.NewRequest(run))
		require.NoError(t, err)
		created, err := client.CreateProbe(ctx, connect.NewRequest(&v1.CreateProbeRequest{Run: run, Type: pvh, MemoryMib: 1, Vcpus: 1, Bridge: "br0"}))
		require.NoError(t, err)
		vm := &v1.AboutVM{Vm: created.Msg.Vm}
		require.NoError(t, w.config.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: vm.Vm, Level: "ha"}}}))
		w.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, vm.Vm).GetState() == v1.VM_REDUNDANT })
		require.NoError(t, w.config.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: vm}}))
		w.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, vm.Vm).GetState() == v1.VM_OFF })
		require.NoError(t, w.config.insist(ctx, &v1.DoRequest{
			Order: &v1.DoRequest_Forget{Forget: vm}, Confirm: vm.Vm, Expect: vmOf(w.A.Status(), vm.Vm).Revision,
		}))
		require.DirExists(t, w.A.Copies(vm.Vm)+".released")
		require.NoError(t, os.RemoveAll(filepath.Join(w.A.Copies(vm.Vm), "../../forgotten")), "a deletion saves no configuration")
		other := w.A.Copies("qualify-pvh-mine") + ".released"
		require.NoError(t, os.Mkdir(other, 0o700))
		w.B.Stop()
		require.NoError(t, w.B.Host.Start(vm.Vm), "a domain that the daemon did not get to destroy")
		w.B.Start()
		time.Sleep(3 * time.Minute)
		require.Equal(t, []string{other}, w.leftovers(), "no marker says that this was a probe's")
	})
}

func TestResetsMustNotRetireTheHost(t *testing.T) {
	for _, policy := range []string{"never", "24h"} {
		_, err := (&Config{Partner: "b", repair: policy}).PreviewReset(t.Context())
		require.ErrorContains(t, err, "b has the policy repair="+policy)
	}
}

func TestRefusals(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		w := newWorld(t)
		for want, c := range map[string]Config{
			"w is the witness":         {Pool: daemontest.Client(w.W.Socket)},
			"--with a: name another":   {Pool: w.config.Pool, Partner: "a"},
			"--with w: name another":   {Pool: w.config.Pool, Partner: "w"},
			`has no bridge "no-such0"`: {Pool: w.config.Pool, Bridge: "no-such0"},
		} {
			require.ErrorContains(t, c.Complete(t.Context()), want)
		}
		refused := func(want string) {
			require.NoError(t, w.config.Complete(t.Context()))
			leftover, err := Run(t.Context(), &w.config, named(), &reports.Run{})
			require.ErrorContains(t, err, want)
			require.NoError(t, leftover)
			require.Empty(t, w.leftovers())
		}
		w.config.MemoryMiB = 1 << 20
		refused("MiB of free memory")
		require.NoError(t, os.Remove(filepath.Join(w.B.SystemRoot, "boot/vmlinuz-6.1.0")))
		refused("b: cannot build the probe guest")
	})
}

func TestScriptsThatCannotRun(t *testing.T) {
	for _, s := range BuiltIn(true) {
		require.NoError(t, supports(s.Script), s.Name())
	}
	for line, want := range map[string]string{
		"at 1s cut all a <-> b for 1s":       "",
		"at 1s power-off primary(db) for 1s": "",
		"at 1s cut a1 a <-> b":               "only the guest's replication can be cut",
		"at 1s cut all a <-> w":              "only the guest's replication can be cut",
		"at 1s reboot b":                     "only the host on which a protected guest starts",
		"at 1s reboot a\nat 2s reboot a":     "only once",
		"at 1s kill-daemon a":                "cannot do kill-daemon",
		"when db stage captured crash-vm db": `use "at"`,
		"tune epoch 1s":                      "does not change the pool",
		"expect no event exposed(db)":        "cannot check",
		"vm web level ha service log on b":   "one VM",
	} {
		parsed, err := script.Parse("own.hfs", "scenario own\npurpose \"Test.\"\nhost a\nhost b\nwitness w\nvm db level ft service log on a\nclients db\n"+line+"\nrun 3s\n")
		require.NoError(t, err, line)
		steps, err := Combine([]Step{{Script: parsed, Path: "own.hfs"}})
		if want != "" {
			require.ErrorContains(t, err, want)
			continue
		}
		require.NoError(t, err)
		require.Len(t, steps, 4)
		require.Equal(t, "hvm-own-cooperative", steps[3].Name())
	}
}

// twoCuts has a failover early in its first cut, and none in its second.
func twoCuts(t *testing.T) []Step {
	parsed, err := script.Parse("own.hfs", `scenario own
purpose "Test."
host a
host b
vm db level ft service log on a
clients db count 4 rate 20/s
at 1s cut all a <-> b for 3s
at 1500ms crash-vm db
at 12s cut all a <-> b for 1s
run 14s
expect stalled(db) from 12020ms to 13s
`)
	require.NoError(t, err)
	return []Step{{Script: parsed, Path: "own.hfs", Type: pvh, Method: cooperative}}
}

func TestOwnScript(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) { requirePassed(t, newWorld(t).run(twoCuts(t)), 1) })
}

func TestLinkLocal(t *testing.T) {
	address, err := linkLocal("00:16:3e:77:ab:01")
	require.NoError(t, err)
	require.Equal(t, "fe80::216:3eff:fe77:ab01", address.String())
}

func TestSlowAttemptsAreRepeatedLessOften(t *testing.T) {
	for took, want := range map[time.Duration]int{0: 60, 500 * time.Millisecond: 14, 5 * time.Second: 4} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			err := retryAfter(t.Context(), time.Minute-time.Millisecond, backoff, func(context.Context) error {
				attempts++
				time.Sleep(took)
				return os.ErrNotExist
			})
			require.ErrorIs(t, err, os.ErrNotExist)
			require.Equal(t, want, attempts, "of %v each", took)
		})
	}
}
