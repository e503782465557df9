package policyfile

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/member/setting"
)

// HostPolicy is what holds for a host or the witness.
type HostPolicy struct {
	Site      string
	MemoryMiB uint32 // in place of the measured capacity; 0: none
	Repair    model.Repair
}

// Host returns what holds for a member.
func (p *Policies) Host(name string) HostPolicy {
	s := p.Hosts[name]
	return HostPolicy{Site: s[keySite], MemoryMiB: setting.Mebibytes(s[keyMemory]), Repair: repairRule(s[keyRepair])}
}

// SnapshotReserve returns a host's snapshot-reserve, in percent.
func (p *Policies) SnapshotReserve(host string) int {
	if percent, err := strconv.Atoi(strings.TrimSuffix(p.Hosts[host][keyReserve], "%")); err == nil {
		return percent
	}
	return 100
}

// VMPolicy is what holds for a VM: its own settings, else those of its group, else the defaults.
type VMPolicy struct {
	Group    string
	Level    model.Level // that its group demands, if HasLevel
	HasLevel bool
	Second   model.SiteRule
	Balance  bool
	Repair   model.Repair

	// VMs of a higher StartOrder boot StartDelay after this one, and wait at most StartTimeout for it to boot. 0: it has no order.
	StartOrder               int
	StartDelay, StartTimeout time.Duration

	ShutdownTimeout time.Duration // 0: none is set
	ResetIfSilent   time.Duration // 0: never
	SnapshotExpiry  time.Duration // 0: never
}

// VM returns what holds for a VM.
func (p *Policies) VM(name string) VMPolicy {
	own := p.VMs[name]
	fallback := func(key string) string { return setting.Find(^setting.Pool, key).Default }
	get := func(key string) string { return cmp.Or(own[key], p.Groups[own[keyGroup]][key], fallback(key)) }
	wait := func(key string) time.Duration { return duration(get(key), duration(fallback(key), 0)) }
	v := VMPolicy{
		Group: own[keyGroup], Balance: get(keyBalance) == "on", Repair: repairRule(get(keyRepair)),
		StartDelay: wait(keyStartDelay), StartTimeout: wait(keyStartTimeout),
		ShutdownTimeout: duration(cmp.Or(own[keyShutdownTimeout], p.Groups[own[keyGroup]][keyShutdownTimeout]), 0),
		ResetIfSilent:   duration(get(keyResetIfSilent), 0),
		SnapshotExpiry:  duration(get(keySnapshotExpiry), 0),
	}
	v.Level, v.HasLevel = model.ParseLevel(get(keyLevel))
	v.StartOrder, _ = strconv.Atoi(cmp.Or(get(keyStartOrder), "0")) // a value of a later release means none
	switch get(keySecond) {
	case otherSite:
		v.Second = model.SiteOther
	case sameSite:
		v.Second = model.SiteSame
	}
	return v
}

func duration(value string, otherwise time.Duration) time.Duration {
	if value != "" {
		if d, err := time.ParseDuration(value); err == nil {
			return d
		}
	}
	return otherwise
}

func repairRule(value string) model.Repair {
	switch value {
	case "auto":
		return model.Repair{}
	case "always":
		return model.Repair{Mode: model.RepairAlways}
	case "never":
		return model.Repair{Mode: model.RepairNever}
	}
	return model.Repair{MTBF: duration(value, 0)}
}

// ExpiresSnapshotsSooner reports whether the new snapshots of any VM or group would be deleted sooner than under some earlier policies.
// That includes a VM that only joins or leaves a group.
func (p *Policies) ExpiresSnapshotsSooner(before *Policies) bool {
	sooner := func(was, is time.Duration) bool { return is != 0 && (was == 0 || is < was) }
	for name := range p.VMs {
		if sooner(before.VM(name).SnapshotExpiry, p.VM(name).SnapshotExpiry) {
			return true
		}
	}
	for name, settings := range p.Groups {
		if sooner(duration(before.Groups[name][keySnapshotExpiry], 0), duration(settings[keySnapshotExpiry], 0)) {
			return true
		}
	}
	return false
}
