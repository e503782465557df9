package doctor

// checkComponents repeats what the members' sensors have found. Links have a check of their own, which also names the NIC.
func checkComponents(s *survey, r *report) string {
	for _, c := range s.status.FailedComponents {
		if c.Peer == "" {
			r.add(critical, subject{c.Subject, []string{c.Member}}, "%s", c.Text).remedy("%s", c.Remedy)
		}
	}
	for _, m := range s.members {
		if m.facts == nil {
			r.skip(m)
		}
	}
	return "No member reports a failed component."
}
