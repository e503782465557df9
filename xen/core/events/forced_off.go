package events

// ForcedOffNote returns the sentence, after a space, with which a command's outcome names the VMs whose guests have lost their power
// before they had shut down. Without any, it returns "".
func ForcedOffNote(vms []string) string {
	switch len(vms) {
	case 0:
		return ""
	case 1:
		return " " + vms[0] + " did not shut down in time and was powered off."
	}
	return " " + Some(vms) + " did not shut down in time and were powered off."
}

// ShutdownFailedNote is ForcedOffNote for guests that have lost their power before any deadline, because they could not go on.
func ShutdownFailedNote(vms []string) string {
	switch len(vms) {
	case 0:
		return ""
	case 1:
		return " " + vms[0] + " could not complete its shutdown and was powered off."
	}
	return " " + Some(vms) + " could not complete their shutdowns and were powered off."
}
