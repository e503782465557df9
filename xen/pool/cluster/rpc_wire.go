package cluster

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/health"
	"holdfast/xen/core/todo"
	"holdfast/xen/disk/space"
	"holdfast/xen/hypervisor"
)

// Request is what one member asks another. It travels as JSON, to which later releases add fields; a member ignores those that it does not know.
type Request struct {
	// Machine asks a host what it has for guests.
	Machine bool `json:"machine,omitempty"`
	// Guest, with Machine, is the configuration of a guest that the host is to prepare for.
	Guest string `json:"guest,omitempty"`
	// BridgesRenamed says that Guest has the host's own names for its bridges, so that the host's stored bridge map does not apply.
	BridgesRenamed bool `json:"bridgesRenamed,omitempty"`
	// Grow asks a home of a VM to prepare its copy for larger disks.
	Grow *GrowRequest `json:"grow,omitempty"`
	// Runs asks a host whether it runs a VM's guest.
	Runs model.VMID `json:"runs,omitempty"`
	// Progress asks a member for the state of the VMs that it runs, and for its Readiness and Load.
	Progress bool `json:"progress,omitempty"`
	// Boots asks a host which of its guests run, or wait for their turn in the start order.
	Boots bool `json:"boots,omitempty"`
	// Home asks a home of a VM about its guest and its copy.
	Home *HomeRequest `json:"home,omitempty"`
	// Recovery asks a host about the recovery copies that it sends or keeps.
	Recovery *RecoveryRequest `json:"recovery,omitempty"`
	// Shared asks a member whether it is fit for a guest on shared storage.
	Shared *SharedRequest `json:"shared,omitempty"`
	// Time is that of the sender, if it is comparing clocks.
	Time time.Time `json:"time,omitzero"`
	// Method is set by Ask.
	Method *MethodCall `json:"method,omitempty"`
	// Stream is set by OpenStream.
	Stream *MethodCall `json:"stream,omitempty"`

	from model.NodeID // the sender, as its connection proves
}

// Reply answers a Request. A field is empty if it was not asked for, or if the member's release does not know it.
type Reply struct {
	Time    time.Time `json:"time"`
	Version string    `json:"version,omitempty"` // of the daemon

	// These answer Request.Machine. The maps give a reason for each VM, by its name.
	Machine    *hypervisor.Machine `json:"machine,omitempty"`
	Broken     map[string]string   `json:"broken,omitempty"`     // its copy on the host cannot be used
	Corrupt    map[string]string   `json:"wrong,omitempty"`      // these sectors of its copy cannot be read
	Unbootable map[string]string   `json:"unbootable,omitempty"` // the host could not restart it
	Stale      []model.VMID        `json:"stale,omitempty"`      // see HomeState.Stale
	Daemon     *Daemon             `json:"daemon,omitempty"`
	// BrokenToDo has a to-do, without its text, for those in Broken whose cause has a code of its own.
	BrokenToDo map[string]todo.Item `json:"brokenToDo,omitempty"`
	// Verified says when each copy on the host was last verified in full; the zero time: never.
	Verified map[string]time.Time `json:"verified,omitempty"`

	Boots  map[model.VMID]Boot      `json:"boots,omitempty"`
	Shared *hypervisor.SharedReport `json:"shared,omitempty"`

	Grow     *string    `json:"grow,omitempty"` // why the host cannot; empty: it is ready
	Progress []Progress `json:"progress,omitempty"`
	Runs     bool       `json:"runs,omitempty"`
	Home     *HomeState `json:"home,omitempty"`

	Readiness *Readiness `json:"readiness,omitempty"`
	Load      *Load      `json:"load,omitempty"`

	Recovery []RecoveryReport `json:"recovery,omitempty"`
	Method   *MethodResult    `json:"method,omitempty"`
}

// Daemon is what a restart of a member's daemon, or of its machine, would change.
type Daemon struct {
	Installed string `json:"installed,omitempty"` // the version after a restart
	Problem   string `json:"problem,omitempty"`   // why that one would not start
	Boot      string `json:"boot,omitempty"`
}

// RecoveryRequest has the reports on the recovery copies that the sender keeps, if any.
type RecoveryRequest struct {
	Kept []RecoveryReport `json:"kept,omitempty"`
}

// RecoveryReport is what one of the two hosts of a recovery copy knows about it. It has durations instead of times, so that the
// clocks of two sites need not agree.
type RecoveryReport struct {
	VM      model.VMID `json:"vm"`
	History model.Gen  `json:"history"`
	// Empty means that the copy has no usable recovery point.
	Empty bool `json:"empty,omitempty"`
	// Age is the time since the oldest write that the copy may lack; nil: not known.
	Age *time.Duration `json:"age,omitempty"`
	// Exact means that the VM's host has just measured Age.
	Exact bool `json:"exact,omitempty"`
	// Sending means that the VM runs, and that its host is in contact with the host of the copy.
	Sending bool `json:"sending,omitempty"`
	// CopiedPercent is the progress of a first copy or a catch-up.
	CopiedPercent *uint32 `json:"copiedPercent,omitempty"`
}

// Boot is a guest that runs on a host, unless it is Waiting.
type Boot struct {
	// Waiting means that it waits for VMs that are earlier in the start order.
	Waiting bool `json:"waiting,omitempty"`
	// Age is the time since it booted; nil: this daemon found it running, or resumed it.
	Age *time.Duration `json:"age,omitempty"`
}

// SharedRequest has the name of a guest, and the paths of its disks.
type SharedRequest struct {
	Guest string   `json:"guest"`
	Paths []string `json:"paths"`
}

// GrowRequest has the disks of a VM with their new sizes.
type GrowRequest struct {
	VM    model.VMID        `json:"vm"`
	Disks *hypervisor.Disks `json:"disks"`
}

// Progress is the part of a VM's status that only the host which runs it knows.
type Progress struct {
	Name     string `json:"name"`
	Revision string `json:"revision"`
	State    int32  `json:"state"` // a VM_State of the operators' API

	Note           string  `json:"note,omitempty"`
	CopiedPercent  *uint32 `json:"copiedPercent,omitempty"`
	ReadyInSeconds *uint32 `json:"readyInSeconds,omitempty"`
	Cost           *Cost   `json:"cost,omitempty"`

	Checkpoints *Checkpoints `json:"checkpoints,omitempty"`
	Migration   *Migration   `json:"migration,omitempty"`

	BackupPercent *uint32 `json:"backupPercent,omitempty"`
	// BackupPercents has that for each destination, if there are several.
	BackupPercents map[string]uint32 `json:"backupPercents,omitempty"`

	// Addresses are those that its guest agent has reported.
	Addresses []string `json:"addresses,omitempty"`

	// RecoveryBehind says that it is off, and that its recovery copy is not known to have its last writes.
	RecoveryBehind bool `json:"recoveryBehind,omitempty"`
	// AwaitsTurn says that it waits for VMs that are earlier in the start order.
	AwaitsTurn bool `json:"awaitsTurn,omitempty"`
}

// Load is how many processors were busy on a host, on average over some seconds: in all, and for each domain by its name.
type Load struct {
	Host    float32            `json:"host"`
	Domains map[string]float32 `json:"domains,omitempty"`
}

// Migration has the fields of the operators' API's message of that name.
type Migration struct {
	Method        int32   `json:"method"`
	Reason        string  `json:"reason,omitempty"`
	Active        bool    `json:"active,omitempty"`
	CopiedPercent *uint32 `json:"copiedPercent,omitempty"`
	Failed        bool    `json:"failed,omitempty"`
	UsesOtherCopy bool    `json:"usesOtherCopy,omitempty"`
	Blocked       string  `json:"blocked,omitempty"`
}

// Readiness is what a member could do if another one failed now.
type Readiness struct {
	// Voters are those of its own control log. CanVote is false while it has to catch up with that log.
	Voters  model.NodeSet `json:"voters"`
	CanVote bool          `json:"canVote"`
	// Applied is its position in that log.
	Applied uint64 `json:"applied,omitempty"`
	// Broken, Stale and Unbootable are as in Reply, but as of the host's last check.
	Broken     map[string]string `json:"broken,omitempty"`
	Stale      []model.VMID      `json:"stale,omitempty"`
	Unbootable map[string]string `json:"unbootable,omitempty"`
	// Unchecked says that its daemon has not completed the first of those checks.
	Unchecked bool `json:"unchecked,omitempty"`
	// Changed are the VMs whose copy it has found changed from dom0. Its alarms say so too, but reach the control log seconds later.
	Changed []model.VMID `json:"changed,omitempty"`
	// Corrupt is as in Reply. It is never nil, because release efa71654 ignores it then.
	Corrupt map[string]string `json:"wrong,omitzero"`
	// CorruptDigests tell whether two copies have the same corrupt blocks, of which Corrupt names only the first.
	CorruptDigests map[model.VMID]uint32 `json:"wrongDigests,omitempty"`
	// KeptVersions are the files in which the host keeps other versions of blocks, by VM.
	KeptVersions map[string]KeptVersions `json:"keptVersions,omitempty"`
	// Verified is as in Reply.
	Verified map[string]time.Time `json:"verified,omitempty"`
	// BrokenToDo is as in Reply.
	BrokenToDo map[string]todo.Item `json:"brokenToDo,omitempty"`
	// Unprotected are the names of the guests that run on it outside the pool.
	Unprotected []string `json:"unprotected,omitempty"`
	// Discs are the IDs of the pool's ISO images that it has.
	Discs []string `json:"discs,omitempty"`
	// DegradedArrays are its software RAID arrays that lack a disk, such as md127.
	DegradedArrays []string `json:"degradedArrays,omitempty"`
	// Space is absent unless it reserves some.
	Space *space.Usage `json:"space,omitempty"`
	// Faults are its failed components, and those that the members which it hears have reported of themselves.
	Faults []health.Fault `json:"faults,omitempty"`
	// Coverage are the VMs of which its own faults tell.
	Coverage health.Coverage `json:"coverage,omitzero"`
}

// Checkpoints says how a guest is stopped for its checkpoints. The fields are those of the operators' API.
type Checkpoints struct {
	Method    string `json:"method"`
	Reason    string `json:"reason,omitempty"`
	Fallbacks uint32 `json:"fallbacks,omitempty"`
}

// Cost is what protection at level ft cost a VM in the last minute. The fields are those of the operators' API.
type Cost struct {
	PauseMs              float64 `json:"pauseMs"`
	AddedLatencyP50Ms    float64 `json:"addedLatencyP50Ms"`
	AddedLatencyP99Ms    float64 `json:"addedLatencyP99Ms"`
	CheckpointsPerSecond float64 `json:"checkpointsPerSecond"`
	BytesPerSecond       float64 `json:"bytesPerSecond"`
	ThrottledShare       float64 `json:"throttledShare"`
	SpeedShare           float64 `json:"speedShare,omitempty"` // 0: not measured
	Advice               string  `json:"advice,omitempty"`
}

// HomeRequest asks a home of a VM for what the pool's log does not say about it.
type HomeRequest struct {
	VM model.VMID `json:"vm"`
	// Check has the host begin to check its copy for changes from dom0, if the copy is closed.
	Check bool `json:"check,omitempty"`
}

// HomeState answers a HomeRequest.
type HomeState struct {
	Gen model.Gen `json:"generation"` // the VM's, as far as the host knows
	// Guest means that the VM's guest exists there, and Forced that it was destroyed during its shutdown: for a deadline, or
	// with ShutdownFailed because it could not go on.
	Guest          bool `json:"guest,omitempty"`
	Forced         bool `json:"forced,omitempty"`
	ShutdownFailed bool `json:"shutdownFailed,omitempty"`
	// Running means that the guest has been booted or resumed there. BootFailure is why the host has given up booting it.
	Running     bool   `json:"running,omitempty"`
	BootFailure string `json:"bootFailure,omitempty"`
	// Settled means that the VM is off, and that the host has released its guest and disks.
	Settled bool `json:"settled,omitempty"`
	// Checking means that a check is under way, and has passed Checked bytes. Changed is its result.
	Checking bool  `json:"checking,omitempty"`
	Checked  int64 `json:"checked,omitempty"`
	Changed  bool  `json:"changed,omitempty"`
	// Stale means that the copy of a VM that is off may lack data, although the log counts it as in sync.
	Stale bool `json:"stale,omitempty"`
	// Failure is why the copy cannot be used, or empty.
	Failure string `json:"failure,omitempty"`
	// Released is the folder to which forget would move the disks that the host created.
	Released string `json:"released,omitempty"`
	// Removed is the folder in which it keeps those of them that are removed from the guest.
	Removed string `json:"removed,omitempty"`
}

// KeptVersions describes the files with other versions of a VM's blocks on a host.
type KeptVersions struct {
	First string `json:"first"`
	Count int    `json:"count"`
	// Unsaved is why a repair or a resync waits to save more, or empty.
	Unsaved string `json:"unsaved,omitempty"`
}
