package api

import v1 "holdfast/xen/api/holdfast/v1"

// Shortfall says why a status is not that of a fully redundant pool, or returns "". That asks for more than StatusResponse.Redundant:
// every member must be reachable, and every VM must have the protection of its level. Planned disruptions wait for it.
// They do not wait for a VM that is off, because they cannot harm it.
func Shortfall(s *v1.StatusResponse) string {
	if !s.Majority {
		return s.Summary
	}
	for _, m := range s.Members {
		if m.State == v1.Member_SILENT {
			return s.By + " cannot reach " + m.Name + "."
		}
	}
	if !s.Redundant && !s.RunningVmsRedundant {
		return s.Summary
	}
	for _, v := range s.Vms {
		if v.Ending {
			return v.Name + " is shutting down."
		}
	}
	return ""
}
