package doctor

func checkOutputLease(s *survey, r *report) string {
	if !s.outputLease {
		return "Replies wait for the other host, which relies on no clock."
	}
	r.add(advice, subject{}, "Leases are on. If a host's clock stops, as when a virtual host is paused, a VM that has failed over can "+
		"still send outdated replies from it for up to a second.").
		remedy("Barriers are slower, but rely on no clock.").command("holdfast settings output-lease=off")
	return ""
}
