package pool

import "errors"

// Why a change is refused. A refused change has no effect, but for the number of a command, which is used up (State.Decided).
var (
	// ErrExists: a VM of that number is already protected.
	ErrExists = errors.New("the VM exists already")
	// ErrInUse: another VM has the name or the device.
	ErrInUse = errors.New("already in use")
	// ErrUnknownVM: no VM of that number is protected.
	ErrUnknownVM = errors.New("the VM does not exist")
	// ErrStale: somebody was first. The VM's generation or era is not the expected one. Or the part that was to be
	// retired has another rule now, or lost its faults.
	ErrStale = errors.New("the state that it is based on has changed")
	// ErrOvertaken: the member's order with this number, or a later one, was decided before. Only Apply returns it.
	ErrOvertaken = errors.New("this operation of the member, or a later one, was already decided")
	// ErrProposer: this member may not propose this.
	ErrProposer = errors.New("the proposer is not entitled to it")
	// ErrHomes: the homes are not two hosts of the pool, or the level is unknown.
	ErrHomes = errors.New("the homes are not two hosts of the pool")
	// ErrNotHome: the node holds no copy of the VM.
	ErrNotHome = errors.New("the node is not a home of the VM")
	// ErrNotInSync: the node's copy may lack acknowledged writes (R5).
	ErrNotInSync = errors.New("the node's copy is not in sync")
	// ErrInSync: the node's copy is in sync already.
	ErrInSync = errors.New("the node's copy is in sync already")
	// ErrLastCopy: it is the only copy that has every acknowledged write.
	ErrLastCopy = errors.New("it is the last copy in sync")
	// ErrLevel: the VM's level has no such change.
	ErrLevel = errors.New("the VM's level does not allow it")
	// ErrBaseEpoch: an ft secondary without the checkpoint it begins with, or the reverse.
	ErrBaseEpoch = errors.New("the base epoch does not fit")
	// ErrMember: the node or component does not exist.
	ErrMember = errors.New("no such member or component")
	// ErrIsMember: the host belongs to the pool already.
	ErrIsMember = errors.New("it is a member already")
	// ErrLeaving: the host is about to leave the pool.
	ErrLeaving = errors.New("the host is leaving")
	// ErrMaintenance: the host is in maintenance, or is not.
	ErrMaintenance = errors.New("hosts in maintenance")
	// ErrOwnCopy: the primary's own copy is not in sync, so that it cannot go on with it alone.
	ErrOwnCopy = errors.New("the primary's own copy is not in sync; wait until it is")
	// ErrPoolSize: the pool would have fewer hosts than MinHosts, or more than MaxHosts.
	ErrPoolSize = errors.New("a pool has 2 to 16 hosts")
	// ErrShared: the VM's disk is shared storage, of which there are no copies, or it is not.
	ErrShared = errors.New("shared storage does not allow it")
	// ErrSpace: there can be no disk of that size.
	ErrSpace = errors.New("no disk has that size")
	// ErrHolder: the node is not the one that may start the VM on shared storage; it has to claim it first.
	ErrHolder = errors.New("the VM on shared storage belongs to another host")
	// ErrOnlyCopy: the host has the only copy of a VM that holds every acknowledged write.
	ErrOnlyCopy = errors.New("it has the only copy in sync")
	// ErrOff: the VM is switched off. ErrNotOff: it is not.
	ErrOff    = errors.New("the VM is switched off; start it first")
	ErrNotOff = errors.New("the VM is not switched off; stop it first")
	// ErrRevision: the document has another revision than the expected one.
	ErrRevision = errors.New("the document was changed since")
	// ErrDocument: there can be no such document. ErrNoRoom: there is no room for it.
	ErrDocument = errors.New("a document belongs to a member, a VM or the pool")
	ErrNoRoom   = errors.New("the pool's documents are too large")
	// ErrWitness: the pool has a witness already.
	ErrWitness = errors.New("a pool has one witness; have the present one leave first")
	// ErrPolicy: a policy does not allow it, or cannot be stated. It comes with the error of package policy that says why.
	ErrPolicy = errors.New("policies do not allow it")
)
