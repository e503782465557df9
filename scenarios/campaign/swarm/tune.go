package swarm

import (
	"slices"
	"time"

	"holdfast/faults"
	"holdfast/scenarios/script"
)

// tuning is the range from which a setting is drawn, in milliseconds.
var tuning = []struct {
	setting script.Setting
	lo, hi  int
}{
	{script.SettingHeartbeat, 40, 200},
	{script.SettingPromoteWait, 40, 500},
	{script.SettingIOTimeout, 100, 1000},
	{script.SettingAckTimeout, 300, 2500},
	{script.SettingEpoch, 15, 150},
	{script.SettingColdStartAfter, 2500, 9000},
	{script.SettingHangAfter, 2000, 9000},
}

// tunes draws other settings for some plans, and those that a plan of a minute needs to get anywhere.
func (d *drawer) tunes() {
	s := d.script
	if d.Chance(1, 4) {
		for _, t := range tuning {
			if d.Chance(1, 3) {
				d.tune(t.setting, time.Duration(d.Int(t.lo, t.hi))*time.Millisecond)
			}
		}
		// A suspicion takes at least three heartbeats, or every lost packet makes one.
		d.tune(script.SettingSuspectAfter, time.Duration(d.Int(3, 7))*s.Value(script.SettingHeartbeat))
	}
	if d.Chance(1, 5) { // components that are never taken out of service, hardly ever, and soon
		d.tune(script.SettingMTBF, []time.Duration{time.Millisecond, time.Second, 20 * time.Second, time.Minute}[d.Int(0, 3)])
	}
	if d.shape == sharing {
		d.tune(script.SettingLeaseTimeout, time.Duration(d.Int(1, 5))*time.Second)
	}
	if len(s.Hosts) > 2 && d.Chance(2, 3) {
		d.tune(script.SettingRehomeAfter, d.magnitude(300*time.Millisecond, 20*time.Second))
		d.tune(script.SettingVoterLostAfter, d.magnitude(300*time.Millisecond, 20*time.Second))
	}
	if len(s.Policies) > 0 {
		d.tune(script.SettingMendAfter, d.magnitude(300*time.Millisecond, 10*time.Second))
	}
}

// daemonEpochs gives the plan the epoch timing that the daemon ships with, in place of what was drawn.
func (d *drawer) daemonEpochs() {
	d.script.Tunes = slices.DeleteFunc(d.script.Tunes, func(t script.Tune) bool { return t.Setting == script.SettingEpoch })
	d.tune(script.SettingEpoch, time.Millisecond)
	d.tune(script.SettingEpochMax, time.Second)
	d.tune(script.SettingEpochIdle, 10*time.Second)
}

// delayedHomes delays the links of a pool of two hosts from the start. Checkpoints then travel for long enough that epochs overlap all the
// time, and so most faults find two of them unacknowledged.
func (d *drawer) delayedHomes() {
	s := d.script
	if d.shape != pair || len(s.Actions) == script.MaxActions || !slices.ContainsFunc(s.VMs, func(vm script.VM) bool { return vm.Level == script.LevelFT }) {
		return
	}
	delay := fault{
		Kind: faults.Delay, Member: faults.Named(s.Hosts[0].Name), Peer: faults.Named(s.Hosts[1].Name), Link: faults.LinkAll,
		Amount: time.Duration(d.Int(6, 16)) * time.Millisecond,
	}
	s.Actions = slices.Insert(s.Actions, 0, script.Action{Trigger: at(calm / 5), Fault: delay})
}

// tune changes a setting, unless that is its default.
func (d *drawer) tune(setting script.Setting, value time.Duration) {
	if value != setting.Default() {
		d.script.Tunes = append(d.script.Tunes, script.Tune{Setting: setting, Value: value})
	}
}
