package qualify

import (
	"embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/faults"
	"holdfast/scenarios/script"
	"holdfast/xen/api"
)

//go:embed scripts
var scripts embed.FS

const (
	pvh, hvm                 = "pvh", "hvm"
	transparent, cooperative = "transparent", "cooperative"
)

// Step is a script with the guest that it runs on.
type Step struct {
	Script *script.Script
	// Text is the script's source, and Path its file; empty: it is built in.
	Text, Path string
	// Type is pvh or hvm. Method is that of the checkpoints, and empty below level ft.
	Type, Method string
	// Measure measures the cost of its level first.
	Measure bool
}

// Name is unique within a run, such as pvh-ft-failover-transparent.
func (s Step) Name() string { return strings.TrimSuffix(s.Type+"-"+s.Script.Name+"-"+s.Method, "-") }

func (s Step) level() string { return s.Script.VMs[0].Level.String() }

// Resets reports whether the step takes a host's power.
func (s Step) Resets() bool {
	return slices.ContainsFunc(s.Script.Actions, func(a script.Action) bool { return resets(a.Fault.Kind) })
}

func resets(k faults.Kind) bool { return k == faults.PowerOff || k == faults.Reboot }

// again returns the command line that repeats the step. It has no power command, which may hold a password.
func (s Step) again(partner string) string {
	words := []string{"qualify", "--with", partner, "--only", s.Name()}
	if s.Resets() {
		words = append(words, "--reset")
	}
	if s.Path != "" {
		words = append(words, s.Path)
	}
	return api.Command(words...)
}

// BuiltIn returns the steps of a qualification. Their order saves moves: each leaves the guest where the next one needs it.
func BuiltIn(withResets bool) (steps []Step) {
	add := func(kind, name, method string, measure bool) {
		text, _ := scripts.ReadFile("scripts/" + name + ".hfs") // the parser refuses an empty one
		parsed, err := script.Parse(name, string(text))
		if err != nil {
			panic(err)
		}
		steps = append(steps, Step{Script: parsed, Text: string(text), Type: kind, Method: method, Measure: measure})
	}
	for _, kind := range []string{pvh, hvm} {
		add(kind, "restart-crash", "", true)
		add(kind, "ha-crash", "", true)
		add(kind, "ha-move", "", false)
		for _, method := range []string{transparent, cooperative} {
			add(kind, "ft-move", method, false)
			add(kind, "ft-failover", method, true)
		}
	}
	// These come last, because other VMs have to fail over too. A server boots for minutes, so not every combination has its own.
	if withResets {
		add(hvm, "ft-host-loss", cooperative, false)
		add(pvh, "ha-host-loss", "", false)
		add(pvh, "ft-host-loss", transparent, false)
	}
	return steps
}

// Combine returns users' scripts for each type of guest, and at level ft for each checkpoint method.
func Combine(own []Step) (steps []Step, err error) {
	for _, kind := range []string{pvh, hvm} {
		for _, s := range own {
			if err := supports(s.Script); err != nil {
				return nil, fmt.Errorf("%s: %w", s.Path, err)
			}
			methods := []string{""}
			if s.level() == "ft" {
				methods = []string{transparent, cooperative}
			}
			for _, s.Method = range methods {
				s.Type = kind
				steps = append(steps, s)
			}
		}
	}
	return steps, nil
}

// supports returns the first thing in a script that a qualification cannot do or see.
func supports(s *script.Script) error {
	if len(s.Hosts) != 2 || len(s.VMs) != 1 || len(s.Clients) != 1 {
		return errors.New("a qualification has two hosts, and one VM with clients")
	}
	switch vm := s.VMs[0]; {
	case len(s.Tunes)+len(s.Policies)+s.Voters+s.Bandwidth > 0:
		return errors.New("a qualification does not change the pool, so it has no tune, policy, voters or bandwidth")
	case vm.Home == "" || vm.Shared || vm.Recovery != "" || vm.WriteThrough || vm.Later || vm.Memory+vm.Dirties > 0 || vm.Service == script.ServiceBank:
		return fmt.Errorf("line %d: a probe guest has only a level, the service registers or log, and a host", vm.Note.Line)
	}
	resetsSoFar := 0
	for _, a := range s.Actions {
		f := a.Fault
		if resets(f.Kind) {
			resetsSoFar++
		}
		switch links := f.Kind == faults.Cut || f.Kind == faults.Heal; {
		case a.Trigger.Kind != script.TriggerAt:
			return fmt.Errorf(`line %d: "when" would suspend a daemon that has other VMs; use "at"`, a.Note.Line)
		case links && (f.Link != faults.LinkAll || f.OneWay || !isHost(s, f.Member) || !isHost(s, f.Peer)):
			return fmt.Errorf(`line %d: only the guest's replication can be cut, as in "%v all a <-> b"`, a.Note.Line, f.Kind)
		case resets(f.Kind) && (resetsSoFar > 1 || s.VMs[0].Level.String() == "none" || f.Member != faults.Named(s.VMs[0].Home) && f.Member != faults.Primary(s.VMs[0].Name)):
			return fmt.Errorf("line %d: only the host on which a protected guest starts can be reset, and only once", a.Note.Line)
		case !links && !resets(f.Kind) && !slices.Contains([]faults.Kind{faults.CrashVM, faults.Migrate, faults.PowerOn}, f.Kind):
			return fmt.Errorf("line %d: a qualification cannot do %v; it has migrate, crash-vm, cut, heal, reboot, power-off and power-on", a.Note.Line, f.Kind)
		}
	}
	for i := range s.Expects {
		if e := &s.Expects[i]; !slices.Contains(measured, e.Kind) {
			return fmt.Errorf("line %d: a qualification cannot check %q", e.Note.Line, e.String())
		}
	}
	return nil
}

func isHost(s *script.Script, r faults.Role) bool {
	return r.Kind != faults.RoleWitness && r != faults.Named(s.Witness.Name) && r != faults.Named(faults.Leader)
}
