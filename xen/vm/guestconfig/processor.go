package guestconfig

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/featureset"
)

// WithFeatures returns the Spec of a running guest that was given some CPU features, in the form of hypervisor.Release.Features. Any
// host that has those suits it. Without them, hosts have to be alike, because the guest may boot or have booted on either.
func (s *Spec) WithFeatures(features string) *Spec {
	running := *s
	running.givenFeatures = features
	return &running
}

// FeaturesOn returns the features that the guest gets when it boots on a host.
func (s *Spec) FeaturesOn(host hypervisor.Release) string {
	return featureset.Parse(host.Features).Hide(s.HiddenFeatures).String()
}

// ProcessorConflict says why a guest cannot resume on another host's processor.
type ProcessorConflict struct {
	Cause, Effect string // clauses
	Advice        string // a sentence without its full stop
}

func (c *ProcessorConflict) Error() string { return c.Cause + ", so " + c.Effect + ". " + c.Advice }

// CheckProcessors is the part of CheckResume that is about the processors. Its error is a *ProcessorConflict.
func (s *Spec) CheckProcessors(from, to Host) error {
	hosts, vm := from.Name+" and "+to.Name, s.Definition.Name
	known := s.givenFeatures != "" && from.Features != "" && to.Features != ""
	hardware := featureset.Parse(from.Processor).Differ(featureset.Parse(to.Processor)).Names()
	// All of AMD's processors have sse4a, and none of Intel's.
	if slices.Contains(hardware, "sse4a") || !known && slices.ContainsFunc(hardware, savesRegisters) {
		return &ProcessorConflict{
			Cause:  fmt.Sprintf("the processors of %s are incompatible", hosts),
			Effect: vm + " cannot resume from a checkpoint on the other host",
			Advice: "Use level ha",
		}
	}
	if known {
		if names := s.missingFeatures(from, to); len(names) > 0 {
			cause := fmt.Sprintf("the processor of %s lacks %s, which %s is given", to.Name, events.List(names), vm)
			return s.featureConflict(names, cause, "a failover would reboot "+vm)
		}
	} else if names := s.differingFeatures(from, to); len(names) > 0 {
		cause := fmt.Sprintf("the processors of %s differ in %s", hosts, events.List(names))
		return s.featureConflict(names, cause, "a failover could reboot "+vm)
	}
	if s.NativeTSC && ratesDiffer(from.MHz, to.MHz) {
		return &ProcessorConflict{
			Cause:  fmt.Sprintf("the time stamp counters of %s run at %d and %d MHz", hosts, from.MHz, to.MHz),
			Effect: fmt.Sprintf("the clock of %s would run at the wrong rate after a failover", vm),
			Advice: "Remove tsc_mode from its configuration and restart it, or use level ha",
		}
	}
	return nil
}

func savesRegisters(feature string) bool {
	return slices.Contains([]string{"xsaveopt", "xsavec", "xgetbv1", "xsaves"}, feature)
}

// missingFeatures returns those of the running guest that Xen would take from it on another host.
func (s *Spec) missingFeatures(from, to Host) []string {
	given := featureset.Parse(s.givenFeatures)
	if to.MaxFeatures != "" {
		return given.Subtract(featureset.Parse(to.MaxFeatures)).Names()
	}
	// Only the defaults of that host are known. They say nothing about the features that no guest gets by default.
	return given.Intersect(featureset.Parse(from.Features)).Subtract(featureset.Parse(to.Features)).Names()
}

// differingFeatures returns those that the guest would get on only one of two hosts.
func (s *Spec) differingFeatures(a, b Host) []string {
	one, other := a.Features, b.Features
	if one == "" || other == "" {
		one, other = a.Processor, b.Processor
	}
	return featureset.Parse(one).Differ(featureset.Parse(other)).Hide(s.HiddenFeatures).Names()
}

func (s *Spec) featureConflict(names []string, cause, effect string) error {
	hidden := slices.Clone(s.HiddenFeatures) // the new line replaces the one that hides these
	for _, name := range names {
		if !slices.Contains(hidden, name) {
			hidden = append(hidden, name)
		}
	}
	return &ProcessorConflict{
		Cause:  cause,
		Effect: effect,
		Advice: fmt.Sprintf(`Hide these features with cpuid = "host,%s=0" and restart it, or use level ha`, strings.Join(hidden, "=0,")),
	}
}

// ratesDiffer reports whether two known rates are more than 2 % apart: less may be an error of Xen's calibration.
func ratesDiffer(a, b int) bool {
	return min(a, b) > 0 && max(a, b)*100 > min(a, b)*102
}
