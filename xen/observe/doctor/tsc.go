package doctor

import (
	"strings"

	"holdfast/xen/core/events"
)

// readTSCScaling reports whether the processor can scale a guest's time stamp counter (TSC). Xen says that only in its log, at boot,
// so the result is nil if later messages have replaced those. See vmx_display_features and start_svm in its source.
func readTSCScaling(xenLog string) *bool {
	switch {
	case !strings.Contains(xenLog, "Supported advanced features:"):
		return nil
	case strings.Contains(xenLog, " - TSC Scaling"), strings.Contains(xenLog, " - TSC Rate MSR"):
		return new(true)
	}
	return new(false)
}

// nativeTSCToleranceMHz allows for the error of Xen's measurement. With more, a guest's clock could drift faster than NTP corrects it.
const nativeTSCToleranceMHz = 1

// checkTSC finds the guests whose TSC Xen emulates after a move. Without scaling, it uses the processor's counter only if that has
// the guest's rate to the kHz, and it measures the rate at each boot. So even identical hosts differ. See tsc_set_info in its source.
func checkTSC(s *survey, r *report) {
	hosts := map[string]*member{}
	for _, m := range s.hosts() {
		hosts[m.Name] = m
	}
	var alike, unlike []string
	for _, v := range s.vms {
		from, to := hosts[v.primary], hosts[v.second]
		switch {
		case !v.defaultTSC || from == nil || to == nil || !to.lacksTSCScaling():
		case haveSameTSCRate(from, to):
			alike = append(alike, v.name)
		default:
			unlike = append(unlike, v.name)
		}
	}
	const text = "After a live migration or a failover at level ft, Xen emulates the RDTSC instruction of %s, because the other host's " +
		"processor has no TSC scaling. That slows programs that read the time often."
	if len(alike) > 0 {
		names := events.List(alike)
		r.add(advice, subject{name: names}, text, names).
			remedy(`The hosts' counters have the same rate, so add tsc_mode = "native" to each configuration, and restart the VM.`).
			command("holdfast config %s --from FILE --restart", alike[0])
	}
	if len(unlike) > 0 {
		names := events.List(unlike)
		r.add(advice, subject{name: names}, text, names).remedy("If a VM is slow after a move, restart it. That ends the emulation.")
	}
}

func (m *member) lacksTSCScaling() bool {
	return m.facts != nil && m.facts.TSCScaling != nil && !*m.facts.TSCScaling
}

func haveSameTSCRate(a, b *member) bool {
	if a.machine == nil || b.machine == nil {
		return false
	}
	slower, faster := min(a.machine.MHz, b.machine.MHz), max(a.machine.MHz, b.machine.MHz)
	return slower > 0 && faster-slower <= nativeTSCToleranceMHz
}
