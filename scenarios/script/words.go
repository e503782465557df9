package script

import (
	"strconv"
	"time"
)

// Level is the protection of a VM.
type Level uint8

// The levels.
const (
	LevelRestart Level = iota + 1
	LevelHA
	LevelFT
	LevelNone
)

// Service is the application in the guest that the clients use.
type Service uint8

const (
	// ServiceRegisters keeps its keys in memory only; it needs level ft.
	ServiceRegisters Service = iota + 1
	// ServiceLog is a key-value store that logs every write on the guest's disk and flushes it
	// before it answers.
	ServiceLog
	// ServiceBank moves money between accounts, logged and flushed in the same way; the sum of all
	// accounts never changes.
	ServiceBank
)

// Setting is an adjustable time of the engine.
type Setting uint8

// The settings; Default gives their values.
const (
	SettingHeartbeat Setting = iota + 1
	SettingSuspectAfter
	SettingPromoteWait
	SettingIOTimeout
	SettingAckTimeout
	SettingEpoch
	SettingColdStartAfter
	SettingHangAfter
	SettingEpochMax
	SettingRehomeAfter
	SettingVoterLostAfter
	SettingMTBF
	SettingMendAfter
	SettingLeaseTimeout
	SettingCompareEvery
	SettingEpochIdle
	SettingOutputLease
	SettingTickets
)

// Stage is a point that a VM passes in its life, or in the life of an epoch, a resync or a write.
type Stage uint8

// The stages. Those from StageEpochStarted to StageReleased, and StageMemoryHalfway, exist for level ft and live migrations only.
const (
	StageEpochStarted Stage = iota + 1
	StageCapturing
	StageCaptured
	StageCheckpointSent
	StageCheckpointReceived
	StageSealed
	StageAcknowledged
	StageReleased
	StageExposeProposed
	StageExposed
	StagePromoteProposed
	StagePromoted
	StageStarted
	StageResyncStarted
	StageResyncHalfway
	StageResyncCopied
	StageMemoryHalfway
	StageAttachProposed
	StageAttached
	StageProtected
	StageIntentMarked
	StageWriteIssued
	StageWriteLocalDone
	StageWriteRemoteDone
	StageClaimed
	StagePointSent
	StagePointSealed
	StagePointApplied
	StageFailOverProposed
	StageOverflow
)

// Event is a kind of notice that people and metrics see (R10).
type Event uint8

// The events.
const (
	EventSuspected Event = iota + 1
	EventHeard
	EventLinkDown
	EventLinkUp
	EventExposed
	EventProtected
	EventDegraded
	EventProposed
	EventPromoted
	EventStarted
	EventStateLost
	EventFaultCounted
	EventRetired
	EventCleared
	EventLevel
	EventMaintenance
	EventEvacuated
	EventResumed
	EventHung
	EventFenced
	EventResync
	EventCopied
	EventAttached
	EventDiskFault
	EventDiskLost
	EventRedirected
	EventDirect
	EventAmnesia
	EventOutgrown
	EventOverride
	EventRefused
	EventNoQuorum
	EventRehomed
	EventJoined
	EventLeaving
	EventLeft
	EventVoter
	EventLearner
	EventPolicyBroken
	EventPolicyKept
	EventMoving
	EventClaimed
	EventReleased
	EventUnrenewed
	EventReset
	EventRecoveryPoint
	EventRecoveryLate
	EventOverflow
	EventFailedOver
	EventFailedBack
	EventTested
	EventTestFailed
	EventDone
	EventWaits
	EventOff
	EventForgotten
	EventDocument
	EventUnwritable
	EventDamaged
	EventDiffers
	EventMended
	EventUnmended
)

// PolicyKind is what a policy demands.
type PolicyKind uint8

// The policies.
const (
	// PolicyApart: no host runs two of the VMs.
	PolicyApart PolicyKind = iota + 1
	// PolicyApartHomes: no host is a home of two of the VMs.
	PolicyApartHomes
	// PolicySiteOther: the two homes of each of the VMs are on different sites. PolicySiteSame: on the same one.
	PolicySiteOther
	PolicySiteSame
)

// word is an enum's word in scripts and its sentence in the reference.
type word struct{ text, doc string }

var (
	levelWords = []word{
		{"restart", "a lost VM boots on the other host, exactly once; its disk has two copies"},
		{"ha", "the same, and the other host replaces a failed disk, NIC or link unnoticed"},
		{"ft", "the VM resumes from memory, and connections stay open"},
		{"none", "one copy; only its own host starts the VM again"},
	}
	serviceWords = []word{
		{"registers", "keys in memory only; needs level ft"},
		{"log", "a key-value store that flushes each write to the guest's disk before it answers"},
		{"bank", "transfers between accounts, flushed likewise; the sum never changes"},
	}
	settingWords = []word{
		{"heartbeat", "time between two heartbeats on each link"},
		{"suspect-after", "silence after which a member counts as lost"},
		{"promote-wait", "how much longer the secondary waits, so that a living primary wins"},
		{"io-timeout", "time T after which a disk operation has failed"},
		{"ack-timeout", "silence after which a checkpoint on its way has failed"},
		{"epoch", "time between two checkpoints while output waits"},
		{"cold-start-after", "how long a boot waits for the other host, if both were lost"},
		{"hang-after", "how long a guest may be silent before it is rebooted"},
		{"epoch-max", "the longest time between two checkpoints"},
		{"rehome-after", "how long a second home may be useless before another host replaces it"},
		{"voter-lost-after", "how long a voter may be silent before another member replaces it"},
		{"mtbf", "five failures within four times this take a component out of service"},
		{"mend-after", "how long a policy is broken before a VM moves for it"},
		{"lease-timeout", "time W after which the watchdog resets a host that cannot renew its lease; 1s at least"},
		{"compare-every", "how long one scrub of both copies of a disk takes"},
		{"epoch-idle", "time between two checkpoints of an idle guest, if longer than epoch-max"},
		{"output-lease", "time for which output needs no further barrier at levels ha and restart"},
		{"tickets", "time for which the secondary's kernel may answer barriers in place of its daemon"},
	}
	settingDefaults = []time.Duration{100 * time.Millisecond, 400 * time.Millisecond, 200 * time.Millisecond,
		500 * time.Millisecond, time.Second, 50 * time.Millisecond, 5 * time.Second, 5 * time.Second, 500 * time.Millisecond,
		5 * time.Minute, time.Minute, 5 * time.Second, 30 * time.Second, 5 * time.Second, 7 * 24 * time.Hour, 0, 0, 0}
	stageWords = []word{
		{"epoch-started", "the guest runs in a new epoch"},
		{"capturing", "the guest is suspended for its checkpoint"},
		{"captured", "the primary has the checkpoint, and the guest runs again"},
		{"checkpoint-sent", "the primary has sent its last byte"},
		{"checkpoint-received", "the secondary has received it"},
		{"sealed", "the secondary holds all of it, disk writes included"},
		{"acknowledged", "the secondary has sent its acknowledgement"},
		{"released", "the epoch's output has left the primary"},
		{"expose-proposed", "the primary asked to continue as the only copy"},
		{"exposed", "the pool agreed"},
		{"promote-proposed", "the secondary asked to take over"},
		{"promoted", "the VM runs on the former secondary"},
		{"started", "the VM boots"},
		{"resync-started", "the resync of a returned host's copy has started"},
		{"resync-halfway", "half of it is copied"},
		{"resync-copied", "all of it is copied"},
		{"memory-halfway", "half of the guest's memory is copied for the first time"},
		{"attach-proposed", "the pool is asked to count the copy as in sync"},
		{"attached", "the pool agreed"},
		{"protected", "the VM is redundant"},
		{"intent-marked", "the intent to write a block is durable"},
		{"write-issued", "a disk write was issued to the copies"},
		{"write-local-done", "the primary's copy has it"},
		{"write-remote-done", "the secondary's copy has it"},
		{"claimed", "the pool gave a VM on shared storage to its other home"},
		{"point-sent", "the primary has announced a recovery point"},
		{"point-sealed", "the recovery copy has it durably"},
		{"point-applied", "it is on the copy, out of the journal"},
		{"fail-over-proposed", "the recovery copy's host asked to start the VM"},
		{"overflow", "more writes wait for the recovery copy than are kept"},
	}
	eventWords = []word{
		{"suspected", "a member is silent"},
		{"heard", "it is back"},
		{"link-down", "a link to a member is down"},
		{"link-up", "it is up again"},
		{"exposed", "a VM has one copy only"},
		{"protected", "a VM is redundant"},
		{"degraded", "a copy left the in-sync set"},
		{"proposed", "a member asked for a new generation"},
		{"promoted", "a VM resumed from memory on its other home"},
		{"started", "a VM boots"},
		{"state-lost", "a VM boots although its level promises more"},
		{"fault-counted", "a failure of a component was counted"},
		{"retired", "a component failed too often and is out of service"},
		{"cleared", "it is in service again"},
		{"level", "a VM has another level"},
		{"maintenance", "a host is in maintenance"},
		{"evacuated", "no VM runs there any more"},
		{"resumed", "it is in use again"},
		{"hung", "an unresponsive guest is rebooted"},
		{"rebooted", "a guest rebooted itself"},
		{"fenced", "an outdated instance was destroyed"},
		{"resync", "a copy is being resynced"},
		{"copied", "the resync is complete"},
		{"attached", "it is in sync again"},
		{"disk-fault", "an operation on a copy failed"},
		{"disk-lost", "a copy lost writes that its disk had reported durable"},
		{"redirected", "a VM uses the disk or network of its other home"},
		{"direct", "it uses its own again"},
		{"amnesia", "a member lost part of its log, and does not vote for now"},
		{"outgrown", "a member's release is too old to read the pool's log"},
		{"override", "an operator overrode the rules"},
		{"refused", "an operation or a proposal was refused"},
		{"no-quorum", "the pool has no quorum"},
		{"rehomed", "a VM has another second home"},
		{"joined", "a host joined the pool"},
		{"leaving", "a host gives up its copies"},
		{"left", "it left the pool"},
		{"voter", "a member votes from now on"},
		{"learner", "a member does not vote any more"},
		{"policy-broken", "a policy does not hold"},
		{"policy-kept", "it holds again"},
		{"moving", "a VM or its second copy moves for a policy"},
		{"claimed", "a VM on shared storage belongs to its other home"},
		{"released", "it was stopped and handed over"},
		{"unrenewed", "a host cannot renew its lease, and is about to be reset"},
		{"reset", "its watchdog reset it"},
		{"recovery-point", "a recovery copy is within its target"},
		{"recovery-late", "it is not"},
		{"overflow", "more writes wait for a recovery copy than are kept"},
		{"failed-over", "a VM starts from its recovery copy"},
		{"failed-back", "it returned to its homes"},
		{"tested", "a test of a recovery copy served"},
		{"test-failed", "it did not"},
		{"done", "an operation was carried out"},
		{"waits", "an overdue operation may still be carried out"},
		{"off", "a VM is switched off"},
		{"forgotten", "a VM is not protected any more"},
		{"document", "a document was written"},
		{"unwritable", "a member's system disk refuses records; its daemon ended"},
		{"damaged", "a read or a scrub found corrupt or unreadable blocks"},
		{"differs", "copies differed without an error"},
		{"mended", "those blocks were repaired"},
		{"unmended", "both copies are wrong there"},
		{"clone", "a second machine has a member's key, and is refused"},
		{"diverged", "a copy has writes of another history, and is kept"},
		{"discarded", "an operator discarded it"},
		{"migrating", "a planned move begins to copy a guest's memory, or to shut it down"},
		{"dropped", "a host learns that an override has removed a VM whose creation the overriding host had missed"},
	}
	policyWords = []word{
		{"apart", "no host runs two of the VMs; a failover may break it, and the pool restores it"},
		{"apart-homes", "in addition, no host has copies of two of them"},
		{"site-other", "the two copies of each VM are on different sites"},
		{"site-same", "they are on the same site"},
	}
	comparatorWords = []word{{"<", "less than"}, {"<=", "at most"}, {"=", "exactly"}, {">=", "at least"}, {">", "more than"}}
	expectWords     = []word{{"pause", ""}, {"promotions", ""}, {"restarts", ""}, {"resets", ""}, {"primary", ""}, {"converged", ""},
		{"event", ""}, {"no", ""}, {"stalled", ""}, {"served", ""}, {"state-lost", ""}, {"secondary", ""}, {"apart", ""}, {"refused", ""}, {"rpo", ""}, {"lost", ""}, {"redundant", ""}}
)

// String returns the level's word.
func (l Level) String() string { return wordOf(levelWords, int(l)) }

// String returns the service's word.
func (s Service) String() string { return wordOf(serviceWords, int(s)) }

// String returns the setting's word.
func (s Setting) String() string { return wordOf(settingWords, int(s)) }

// Default returns the value of a valid setting that a script does not tune.
func (s Setting) Default() time.Duration { return settingDefaults[s-1] }

// Stages returns every stage, in the order of the language reference.
func Stages() []Stage {
	list := make([]Stage, len(stageWords))
	for i := range list {
		list[i] = Stage(i + 1)
	}
	return list
}

// String returns the stage's word.
func (s Stage) String() string { return wordOf(stageWords, int(s)) }

// FTOnly reports whether only VMs of level ft pass the stage.
func (s Stage) FTOnly() bool {
	return s >= StageEpochStarted && s <= StageReleased || s == StageMemoryHalfway
}

// String returns the event's word, which is also the name of the engine's notice.
func (e Event) String() string { return wordOf(eventWords, int(e)) }

// String returns the policy's word.
func (k PolicyKind) String() string { return wordOf(policyWords, int(k)) }

// Apart reports whether the policy is about VMs that are kept from each other.
func (k PolicyKind) Apart() bool { return k == PolicyApart || k == PolicyApartHomes }

// String returns the comparator's sign.
func (c Comparator) String() string { return wordOf(comparatorWords, int(c)) }

// String returns the word that starts the expectation; ExpectNoEvent is "no".
func (k ExpectKind) String() string { return wordOf(expectWords, int(k)) }

// Holds reports whether measure compares to bound as c says.
func (c Comparator) Holds(measure, bound int64) bool {
	switch c {
	case Less:
		return measure < bound
	case AtMost:
		return measure <= bound
	case Equal:
		return measure == bound
	case AtLeast:
		return measure >= bound
	case Greater:
		return measure > bound
	default:
		return false
	}
}

// wordOf returns the word of the enum value i, which counts from 1.
func wordOf(words []word, i int) string {
	if i < 1 || i > len(words) {
		return "unknown(" + strconv.Itoa(i) + ")"
	}
	return words[i-1].text
}

// texts returns the words alone.
func texts(words []word) []string {
	list := make([]string, len(words))
	for i, w := range words {
		list[i] = w.text
	}
	return list
}
