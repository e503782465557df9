package events

import "holdfast/engine/model"

// sharedTemplates replace those that speak of copies, for a VM on shared storage.
var sharedTemplates = map[model.NoticeKind]template{
	model.NoticeExposed:   {Warning, "{vm} stops if {node} fails, because {other} is unreachable."},
	model.NoticeProtected: {Normal, "{vm} is redundant: {other} can take over from {node}."},
	model.NoticeDiskFault: {Warning, "{node} cannot run {vm}: its shared storage does not respond there, or the watchdog is unusable. " +
		"{vm} runs on {other} if that host can."},
}
