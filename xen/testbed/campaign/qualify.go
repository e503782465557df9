package campaign

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/core/node"
)

// cleanUpTime is how long the hosts may take to remove what a qualification has left. A daemon that starts waits a minute for its run.
const cleanUpTime = 4 * time.Minute

// isTemporary reports whether a VM is a probe guest of a qualification, which the hosts may delete at any time.
func isTemporary(vm string) bool { return node.ProbeName.MatchString(vm) }

// lacksProbeKernel reports whether a VM is a probe guest that this machine cannot boot.
func (m *machine) lacksProbeKernel(vm string) bool {
	_, err := os.Stat(filepath.Join(m.storage.State(), ".qualify-kernel"))
	return isTemporary(vm) && err != nil
}

func (w *world) systemRoot() string { return filepath.Join(w.folder, "system-root") }

// installProbe writes the files that the hosts build a probe guest from.
func (w *world) installProbe() error {
	for name, text := range map[string]string{
		"proc/sys/kernel/osrelease": "6.1", "boot/vmlinuz-6.1": "kernel", "usr/lib/holdfast/holdfast-probe": "program",
		"lib/modules/6.1/modules.dep": "", "lib/modules/6.1/modules.builtin": "xen-blkfront.ko\nxen-netfront.ko\n",
	} {
		path := filepath.Join(w.systemRoot(), name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			return err
		}
	}
	return nil
}

// qualify begins a qualification in the background. "holdfast qualify" needs a guest with TCP, so this makes its requests instead.
func (w *world) qualify(at, partner *machine, level string) error {
	if at.off {
		return errOff
	}
	if err := w.installProbe(); err != nil {
		return err
	}
	w.qualified = true
	q := qualification{run: &v1.QualificationRun{Id: strings.ToLower(rand.Text()), Partner: partner.name()}, level: level}
	q.holdfast = func(ctx context.Context, on Shell, args ...string) {
		w.holdfast(ctx, on, append(args, "--socket", at.apiSocket())) // the checks do not depend on what it achieves
	}
	c := &command{at: at, args: []string{"qualify", "--with", partner.name()}}
	run := w.beginProgram(c, patience, func(ctx context.Context, on Shell, _ []string) int {
		q.service = api.ServiceClient(on.Dial(at.apiSocket()), rpc.NewQualificationClient)
		err := q.steps(ctx, on)
		_, ending := q.service.End(ctx, connect.NewRequest(&v1.EndRequest{Run: q.run})) // a command that was interrupted is like one that was killed
		if err = cmp.Or(err, ending); err != nil {
			fmt.Fprintln(on.Output, err)
			return 1
		}
		return 0
	})
	w.start(func() {
		if run(); c.exit == 0 {
			w.result.Done["holdfast qualify"]++
		}
	})
	return nil
}

// qualification is one run. It is shorter than its lease, so it does not renew that.
type qualification struct {
	service  rpc.QualificationClient
	run      *v1.QualificationRun
	level    string
	holdfast func(ctx context.Context, on Shell, args ...string)
}

// steps creates a probe guest, moves it, and destroys it while its replication is cut.
func (q *qualification) steps(ctx context.Context, on Shell) error {
	if _, err := q.service.Begin(ctx, connect.NewRequest(q.run)); err != nil {
		return err
	}
	probe := &v1.CreateProbeRequest{Run: q.run, Type: "pvh", MemoryMib: 1, Vcpus: 1, Bridge: "xenbr0"}
	created, err := q.service.CreateProbe(ctx, connect.NewRequest(probe))
	if err != nil {
		return err
	}
	vm := created.Msg.Vm
	q.holdfast(ctx, on, "protect", vm, q.level, "--when-ready")
	q.holdfast(ctx, on, "migrate", vm, "--when-ready")
	for _, fault := range []v1.InjectRequest_Fault{v1.InjectRequest_CUT, v1.InjectRequest_DESTROY, v1.InjectRequest_HEAL} {
		sleep(ctx, writeInterval)
		if _, err := q.service.Inject(ctx, connect.NewRequest(&v1.InjectRequest{Run: q.run, Vm: vm, Fault: fault})); err != nil {
			return err
		}
	}
	return nil
}

// demandCleanUp waits until nothing is left of any qualification.
func (w *world) demandCleanUp() {
	var left []string
	if !w.qualified || w.poll(cleanUpTime, func() bool { left = w.leftovers(); return len(left) == 0 }) {
		return
	}
	at, _ := w.resolve("any") // without one, there is no quorum
	if s := w.status(at); at != nil && (s == nil || s.Majority) {
		w.showStatus(at)
		w.violate(RuleStuck, "%v after the faults ended, a qualification has left %s", cleanUpTime, strings.Join(left, ", "))
	}
}

// probeInText finds the name of a probe guest in a longer text.
var probeInText = regexp.MustCompile(strings.Trim(node.ProbeName.String(), "^$"))

// leftovers returns the VMs, domains, files and mutes of qualifications.
func (w *world) leftovers() (left []string) {
	at, _ := w.resolve("any") // without one, no mute is known
	mutes := w.status(at).GetMutes()
	w.quiesce()
	for _, mute := range mutes {
		if !slices.ContainsFunc(w.machines, func(m *machine) bool { return m.unmarked[mute.Name] }) {
			left = append(left, "the mute of "+mute.Name)
		}
	}
	for _, m := range w.machines {
		if w.belongs(m) {
			left = append(left, slices.DeleteFunc(m.contents(), func(name string) bool { return m.unmarked[probeInText.FindString(name)] })...)
		}
	}
	for name, c := range w.configs {
		responsible := func(m *machine) bool { return w.belongs(m) && (m.number() == c.Primary || !m.lacksProbeKernel(name)) }
		if isTemporary(name) && !slices.ContainsFunc(w.machines, responsible) {
			return nil // both hosts of its run are lost, so only an operator can remove it
		}
		left = append(left, name)
	}
	return slices.DeleteFunc(left, func(name string) bool { return !strings.Contains(name, node.ProbePrefix) })
}

// contents returns a machine's domains and files.
func (m *machine) contents() (names []string) {
	domains, _ := m.xen.Domains() // a machine that is off has none
	for _, name := range domains {
		names = append(names, "the domain "+name+" on "+m.label)
	}
	if err := filepath.WalkDir(m.folder, func(path string, _ fs.DirEntry, err error) error {
		if path == m.storage.Saved() {
			return fs.SkipDir
		}
		names = append(names, strings.TrimPrefix(path, m.w.folder))
		return err
	}); err != nil {
		m.w.violate(RuleCrash, "read the disks of %s: %v", m.label, err)
	}
	return names
}

// loseMarkers is called before a machine is reinstalled. It then no longer knows which of its files are a probe guest's.
func (m *machine) loseMarkers() {
	for _, name := range m.contents() {
		if vm := probeInText.FindString(name); vm != "" {
			m.unmarked[vm] = true
		}
	}
}
