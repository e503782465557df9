package goal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
)

// evacuated is the goal that no VM runs on a host. One that is about to boot waits only for the VMs that can move now.
func evacuated(host string, untilBoot bool) Goal {
	return func(s *v1.StatusResponse) *v1.Operation {
		if state := named(s.Members, host).GetState(); state != v1.Member_MAINTENANCE && state != v1.Member_SILENT {
			return superseded("The maintenance of " + host + " has been ended in the meantime.")
		}
		var leaving, staying, arriving, stopping []*v1.VM
		for _, v := range s.Vms {
			switch {
			case mayReturn(s, v, host):
				arriving = append(arriving, v)
			case v.RunsOn != host:
			case v.Ending:
				stopping = append(stopping, v)
			case v.State == v1.VM_OFF || v.State == v1.VM_OUT_OF_SERVICE:
			case untilBoot && !CanMove(s, v):
				staying = append(staying, v)
			default:
				leaving = append(leaving, v)
			}
		}
		switch awaited := awaitedOn(s, host, untilBoot); {
		case awaited != nil:
			return stillNeeded(host, codeBusy, awaited.Text)
		case len(leaving) > 0:
			return stillNeeded(host, codeMoving, describeLeaving(host, leaving))
		case len(arriving) > 0:
			return stillNeeded(host, codeStarting, "still starting: "+listed(arriving))
		case len(stopping) > 0 && !untilBoot:
			return stillNeeded(host, codeStopping, stopping[0].Name+" is still shutting down")
		case len(staying) > 0:
			return succeeded("Cannot be moved to another host now: " + listed(staying))
		case untilBoot:
			return succeeded(fmt.Sprintf("No VM runs on %s any more. Its maintenance ends at its next boot.", host))
		}
		return succeeded(fmt.Sprintf("No VM runs on %s any more, so it is ready for maintenance. Run \"holdfast resume %[1]s\" afterwards.", host))
	}
}

// awaitedOn returns work on a host that its maintenance waits for, or nil. A power-down waits for nothing.
func awaitedOn(s *v1.StatusResponse, host string, untilBoot bool) *v1.Activity {
	command := "maintain"
	if untilBoot {
		command = "maintain_until_boot"
	}
	for _, a := range s.Activities {
		if a.Member == host && slices.Contains(a.Delays, command) && s.PowerDown == nil {
			return a
		}
	}
	return nil
}

// stillNeeded is the progress of a host that is being emptied.
func stillNeeded(host, code, why string) *v1.Operation {
	progress := waiting(code, fmt.Sprintf("%s. Do not switch %s off.", why, host))
	progress.Next = "holdfast resume " + host
	return progress
}

// mayReturn reports whether a VM is starting on its other host, or that host has yet to confirm it. The VM comes back if it does not
// boot there. That cannot happen at level none, nor to a VM that was lost with that host.
func mayReturn(s *v1.StatusResponse, v *v1.VM, host string) bool {
	if v.OtherCopy != host || v.Level == "none" {
		return false
	}
	return v.State == v1.VM_STARTING || v.State == v1.VM_NOT_KNOWN && !isSilent(s, v.RunsOn)
}

// CanMove reports whether a VM is moving, or its other host could take it without a resync. One that is upgrading moves when it has
// reached ft, and one whose migration has failed after the short resync that this may cost.
func CanMove(s *v1.StatusResponse, v *v1.VM) bool {
	ready := v.State == v1.VM_REDUNDANT || v.State == v1.VM_UPGRADING || v.Migration.GetFailed() || v.Migration.GetUsesOtherCopy()
	available := named(s.Members, v.OtherCopy).GetState() == v1.Member_WELL && v.Migration.GetBlocked() == "" && !toolstackFailed(s, v.OtherCopy)
	return v.Migration.GetActive() || ready && available
}

func toolstackFailed(s *v1.StatusResponse, host string) bool {
	return slices.ContainsFunc(s.FailedComponents, func(c *v1.FailedComponent) bool { return c.Member == host && c.Component == "toolstack" })
}

// describeLeaving names the VMs that a host still runs, and says how far each move is.
func describeLeaving(host string, vms []*v1.VM) string {
	text := fmt.Sprintf("%s still runs: %s", host, listed(vms))
	for _, v := range vms {
		if v.Migration.GetActive() || v.Migration.GetFailed() {
			text += fmt.Sprintf("; %s %s", v.Name, v.Note)
		} else if why := v.Migration.GetBlocked(); why != "" {
			text += fmt.Sprintf("; %s cannot move, because %s", v.Name, why)
		} else if v.State == v1.VM_UNPROTECTED {
			text += fmt.Sprintf("; %s is unprotected, and stays until you stop or protect it", v.Name)
		}
	}
	return text
}

func listed(vms []*v1.VM) string {
	var names []string
	for _, v := range vms {
		names = append(names, v.Name)
	}
	return strings.Join(names, ", ")
}

func left(name string) Goal {
	return func(s *v1.StatusResponse) *v1.Operation {
		switch m := named(s.Members, name); {
		case m == nil:
			return succeeded(name + " has left the pool.")
		case m.State == v1.Member_WELL:
			return superseded(name + " stays in the pool: its leave was taken back.")
		}
		progress := stillNeeded(name, codeMoving, name+" is still handing its copies of VMs over to other hosts")
		progress.Warning = toDos(s, func(item *v1.ToDo) bool { return item.Code == codeCannotLeave && item.Member == name })
		if progress.Warning != "" {
			progress.Code = codeCannotLeave
		}
		return progress
	}
}

func upgraded(name string) Goal {
	var before string // yet another version may be installed while it restarts
	return func(s *v1.StatusResponse) *v1.Operation {
		m := named(s.Members, name)
		before = cmp.Or(before, m.GetVersion())
		switch {
		case m == nil:
			return superseded(name + " has left the pool.")
		case m.State == v1.Member_SILENT || m.Version == "":
		case m.Version == m.InstalledVersion || m.Version != before:
			return succeeded(fmt.Sprintf("%s runs version %s.", name, m.Version))
		}
		return waiting(codeStarting, "The daemon of "+name+" is restarting.")
	}
}

// drilled is the goal of the drill that ends a boot of a host.
func drilled(host, boot string) Goal {
	return func(s *v1.StatusResponse) *v1.Operation {
		switch d := s.LastDrill; {
		case d.GetHost() != host || d.GetBoot() != boot:
			return superseded("Another drill has replaced its report.")
		case d.State == v1.Drill_RUNNING:
			return waiting(codeNotProtected, d.Summary)
		case d.State == v1.Drill_PASSED:
			return succeeded(d.Summary)
		case d.State == v1.Drill_FAILED:
			return failed(codeFailed, d.Summary)
		default:
			return &v1.Operation{State: v1.Operation_NOT_KNOWN, Code: codeNoAnswer, Text: d.Summary}
		}
	}
}

func poweredDown(s *v1.StatusResponse) *v1.Operation {
	switch s.PowerDown.GetPhase() {
	case v1.PowerDownState_POWERING_OFF:
		return succeeded(s.Summary)
	case v1.PowerDownState_STOPPING_VMS:
		progress := waiting(codeStopping, s.Summary)
		progress.Next = "holdfast power-down --cancel"
		return progress
	}
	return superseded("The power-down was cancelled, or a host has booted in the meantime.")
}

func poweredUp(s *v1.StatusResponse) *v1.Operation {
	switch s.PowerDown.GetPhase() {
	case v1.PowerDownState_PHASE_UNSPECIFIED:
		return succeeded("The power-down is cancelled, and the VMs are starting.")
	case v1.PowerDownState_STOPPING_VMS, v1.PowerDownState_POWERING_OFF:
		return superseded("Another power-down has begun in the meantime.")
	}
	return waiting(codeStarting, s.Summary)
}

// rolledOut is the goal of the rollout with an ID.
func rolledOut(id string) Goal {
	return func(s *v1.StatusResponse) *v1.Operation {
		switch r := s.Rollout; {
		case r.GetId() != id:
			return &v1.Operation{State: v1.Operation_NOT_KNOWN, Code: codeSuperseded, Text: "Another update or reboot has replaced its record."}
		case r.GetState() == v1.Rollout_COMPLETE:
			return succeeded(r.Summary)
		case r.GetState() == v1.Rollout_STOPPED:
			return failed(codeFailed, r.Summary)
		case r.GetState() == v1.Rollout_CANCELLED:
			return superseded(r.Summary)
		}
		progress := waiting(codeBusy, s.Rollout.GetSummary())
		progress.Next = "holdfast update --cancel"
		return progress
	}
}
