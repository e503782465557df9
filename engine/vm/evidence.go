package vm

// Pairing reports what only the host that runs a mirrored VM knows about the other home, while the log still counts on that one.
// blocked: their session is over, so the guest waits until the log lets it continue alone. unable: the other home has said that it
// could not take the VM over.
func (v *VM) Pairing() (blocked, unable bool) {
	if !v.Runs() || v.cfg.Shared || v.cfg.Exposed() {
		return false, false
	}
	return v.pairing.troubled(), v.partner.cannotRun()
}
