package volume

// Abandon closes the copy of a VM that an override has dropped, and leaves its data, records and claims in place. The volume must not be
// used afterwards.
func (v *Volume) Abandon() {
	v.offline.drop()
	v.shipping.end()
	v.Withdraw()
	v.closeCopy(func(o *opener) {
		o.close(o.settled(flushAndSave))
		o.closeJournal()
	})
	v.released = true
	v.store.releasing[v.env.Name] = v.opener.queue
}
