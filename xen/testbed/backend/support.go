package backend

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/faults"
	"holdfast/scenarios/script"
	"holdfast/xen/api"
)

// The reasons why a script cannot run. The developers' guide counts the library's scripts by them.
var (
	errHostShutdown  = errors.New("the daemon has no notice of a host's shutdown; its service unit orders maintenance instead")
	errHungGuest     = errors.New("the daemon does not detect a hung guest")
	errQuickShutdown = errors.New("the script acts while a guest shuts down, which takes no time on the fake hypervisor")
	errStage         = errors.New("the daemon has no such stage")
	errDocument      = errors.New("the daemon writes its own documents, and takes none from operators")
)

// unsupportedFaults has every kind that Inject does not do.
var unsupportedFaults = map[faults.Kind]error{
	faults.ShutDown: errHostShutdown, faults.WriteDocument: errDocument,
}

// Supports returns the first thing in a script that cannot be done with daemons, and why.
func (Daemons) Supports(s *script.Script) error {
	if err := unsupportedScripts[s.Name]; err != nil {
		return fmt.Errorf("scenario %s: %w", s.Name, err)
	}
	for i := range s.Actions {
		a := &s.Actions[i]
		if err := unsupportedFaults[a.Fault.Kind]; err != nil {
			return fmt.Errorf("line %d: %s: %w", a.Note.Line, a.Fault, err)
		}
		if err := supportsSharedFault(s, &a.Fault); err != nil {
			return fmt.Errorf("line %d: %s: %w", a.Note.Line, a.Fault, err)
		}
		if f := &a.Fault; f.Kind == faults.HangVM && (f.For == 0 || f.For >= s.Value(script.SettingHangAfter)) {
			return fmt.Errorf("line %d: %s: %w", a.Note.Line, a.Fault, errHungGuest)
		}
		if a.Trigger.Kind == script.TriggerWhen && !slices.Contains(api.Stages(), api.Stage(a.Trigger.Stage.String())) {
			return fmt.Errorf("line %d: stage %s: %w", a.Note.Line, a.Trigger.Stage, errStage)
		}
	}
	return nil
}
