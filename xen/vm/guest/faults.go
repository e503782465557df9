package guest

import "holdfast/engine/model"

// These faults affect only one VM. They are for the probe guests of a qualification.

// Crash destroys the guest as if it had crashed, and reports whether it was running.
func (v *VM) Crash() bool {
	i := v.running()
	if i != nil {
		i.ended(0) // without an alert
	}
	return i != nil
}

// CutReplication has this host drop the VM's checkpoints and the messages of its disk mirror as they arrive, or ends that.
func (v *VM) CutReplication(cut bool) {
	if v.cut = cut; cut && v.twin != nil {
		v.twin.standby.HangUp()
	}
}

// drops reports whether a message is lost to CutReplication. The hosts still report to each other, and pass on operators' commands.
// A checkpoint that has arrived is still acknowledged, so that the primary always takes one that the secondary does not get.
func (v *VM) drops(kind model.MessageKind) bool {
	return v.cut && kind >= model.MsgCheckpoint && kind <= model.MsgCopied && kind != model.MsgAck
}
