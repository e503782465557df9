package doctor

// checkUEFI only advises, because a pool may have no use for UEFI. The status reports each VM that a host could not boot.
func checkUEFI(s *survey, r *report) (passed string) {
	var without []*member
	for _, m := range r.machines(s.hosts()) {
		switch {
		case m.machine == nil:
			r.skip(m)
		case m.machine.UEFI:
			passed = "All hosts have the firmware for UEFI guests."
		default:
			without = append(without, m)
		}
	}
	if len(without) == 0 {
		return passed
	}
	hosts := about(without...)
	r.add(advice, hosts, "Holdfast's UEFI firmware was not found on %s, so new VMs there need a BIOS, and imported UEFI guests may not boot.", hosts.name).
		remedy("Install the package holdfast-firmware there.")
	return ""
}
