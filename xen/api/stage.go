package api

import "slices"

// Stage is a moment in the life of a VM, by its name in the scenario language. A member can be made to stand still there.
type Stage string

// The stages of a checkpoint, of a write, of the first copy, and of decisions, in the order in which they come.
const (
	StageCapturing       Stage = "capturing"
	StageEpochStarted    Stage = "epoch-started"
	StageCaptured        Stage = "captured"
	StageSent            Stage = "checkpoint-sent"
	StageReceived        Stage = "checkpoint-received"
	StageSealed          Stage = "sealed"
	StageAcknowledged    Stage = "acknowledged"
	StageReleased        Stage = "released"
	StageWriteIssued     Stage = "write-issued"
	StageIntentMarked    Stage = "intent-marked"
	StageWriteLocalDone  Stage = "write-local-done"
	StageWriteRemoteDone Stage = "write-remote-done"
	StageMemoryHalfway   Stage = "memory-halfway"
	StageResyncStarted   Stage = "resync-started"
	StageResyncHalfway   Stage = "resync-halfway"
	StageResyncCopied    Stage = "resync-copied"
	StageAttachProposed  Stage = "attach-proposed"
	StageAttached        Stage = "attached"
	StageProtected       Stage = "protected"
	StageExposeProposed  Stage = "expose-proposed"
	StageExposed         Stage = "exposed"
	StagePromoteProposed Stage = "promote-proposed"
	StagePromoted        Stage = "promoted"
	StageStarted         Stage = "started"
	StageClaimed         Stage = "claimed"
)

// The stages of a recovery copy.
const (
	StagePointSent        Stage = "point-sent"
	StagePointSealed      Stage = "point-sealed"
	StagePointApplied     Stage = "point-applied"
	StageFailOverProposed Stage = "fail-over-proposed"
	StageOverflow         Stage = "overflow"
)

var stages = []Stage{
	StageCapturing, StageEpochStarted, StageCaptured, StageSent, StageReceived, StageSealed, StageAcknowledged, StageReleased,
	StageWriteIssued, StageIntentMarked, StageWriteLocalDone, StageWriteRemoteDone,
	StageMemoryHalfway, StageResyncStarted, StageResyncHalfway, StageResyncCopied,
	StageAttachProposed, StageAttached, StageProtected, StageExposeProposed, StageExposed, StagePromoteProposed, StagePromoted, StageStarted,
	StagePointSent, StagePointSealed, StagePointApplied, StageFailOverProposed, StageOverflow,
	StageClaimed,
}

// Stages returns all of them.
func Stages() []Stage { return slices.Clone(stages) }
