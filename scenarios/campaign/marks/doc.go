// Package marks counts how often faults met each stage of a VM in a campaign.
//
// A campaign may run thousands of seeds and never see, say, a power loss between an acknowledgement and its arrival.
// It has not tested that case, whatever it says. So each stage × fault has a mark, and a campaign reports how often
// each was reached. A mark that was never reached is a finding about the campaign.
//
// A Collector watches one run (it is a scenarios.Watcher). It never changes the run, and no verdict depends on it.
package marks
