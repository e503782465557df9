package refusal

// Codes are a promise to scripts. After a change, "make reference" rewrites docs/reference/codes.md.

// The codes of the engine, which Of finds. The daemon uses them too.
var _ = []*Kind{
	define("NO_MAJORITY", "The member has no quorum.").temporary(),
	define("OUTCOME_UNKNOWN", "The command may have been carried out. Check before you repeat it.").next("events"),
	define("OLD_MEMBER", "A member runs a release that does not support the command."),
	define("NO_MEMBER", "The machine that was asked does not belong to a pool."),
	define("UNKNOWN_VM", "The pool has no such VM."),
	define("UNKNOWN_MEMBER", "The pool has no such member or component."),
	define("EXISTS", "The name or device is already in use."),
	define("CHANGED", "The VM or the policies have changed since they were read, or a name in the command has passed to something else.").temporary().next("status {vm}"),
	define("NO_ANSWER", "A host that the command needs does not respond.").temporary(),
	define("NOT_HERE", "The VM or its copy is not on that host, or is moving.").temporary(),
	define("OTHER_HOME_NOT_READY", "The VM's other host is not in sync, does not respond, or cannot run it.").temporary(),
	define("NOT_PROTECTED", "The VM or the pool is not redundant now.").temporary(),
	define("ONLY_COPY", "The command would give up the only in-sync copy of a VM."),
	define("OLD_COPY", "The VM's copy on that host may lack acknowledged writes."),
	define("RUNNING", "A VM or member that has to be down is running, or may be.").temporary(),
	define("OFF", "The VM is switched off.").next("start {vm}"),
	define("NOT_OFF", "The VM is not switched off, or is still shutting down.").temporary().next("stop {vm}"),
	define("OUT_OF_SERVICE", "The VM has failed too often.").next("clear"),
	define("POLICY", "The placement rules, or the memory of the available hosts, do not allow it.").temporary().next("policies"),
	define("UNAVAILABLE", "The host cannot be used for this, for example because it is in maintenance or leaving.").temporary(),
	define("RECOVERY_COPY", "The VM's recovery copy is missing, not ready, or in the way."),
	define("SHARED_STORAGE", "The command does not suit the VM's kind of storage, shared or mirrored."),
	define("BUSY", "Another operation is in progress.").temporary(),
	define("REPLACED", "A later command has taken its place."),
	define("TOO_LARGE", "The pool would have too many or too few hosts, or too much stored configuration."),
	define("FAILED", "It was tried, and did not work."),
	define("INVALID", "The request is wrong or unconfirmed, or the caller lacks the role for it."),
}

// The codes that only the daemon uses.
var (
	DiskChanged     = define("DISK_CHANGED", "A copy of the VM's disks was changed from dom0.")
	StaleDisk       = define("STALE_DISK", "A disk does not have the VM's newest data.")
	UnmanagedDomain = define("UNMANAGED_DOMAIN", "A domain of that name runs outside Holdfast, or is still shutting down.").temporary()
	NotConfirmed    = define("NOT_CONFIRMED", "The change removes a disk, as `impact` describes, and has to be confirmed.")
	OtherHost       = define("OTHER_HOST", "The command has to be sent to the host in `member`.")
	Corrupt         = define("CORRUPT", "A scrub has read everything, and has found sectors that it could not repair.")
)

// The codes that only the records of operations have.
var _ = []*Kind{
	define("STARTING", "The operation waits for a VM or member to start.").temporary(),
	define("STOPPING", "The operation waits for a VM or host to shut down.").temporary(),
	define("MOVING", "The operation waits for a VM or a copy to move.").temporary(),
	define("UNCONFIRMED", "The member that follows the operation cannot confirm its effect yet.").temporary(),
	define("CANNOT_LEAVE", "The member cannot hand over all its copies. Its to-do says why."),
	define("SUPERSEDED", "A later command has taken the operation back."),
	define("CANCELLED", "The operation was cancelled."),
	define("HANDED_OVER", "The command has waited for the host that carries it out, and continues there as another operation."),
}

// IsTemporary reports whether the cause of a refusal with a code may end by itself, so that it makes sense to repeat the command.
func IsTemporary(code string) bool { return Find(code).Temporary }
