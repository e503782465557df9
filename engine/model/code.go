package model

// Code says why a command is refused, or waits. Its word is for scripts and never changes; the words beside it are for people.
type Code uint8

// The codes.
const (
	// CodeNone: there is nothing in the way.
	CodeNone Code = iota
	// CodeNoQuorum: the pool cannot decide.
	CodeNoQuorum
	// CodeOutcomeUnknown: the command may have been carried out; look at what it is about.
	CodeOutcomeUnknown
	// CodeOldMember: a member runs a version that does not know this yet.
	CodeOldMember
	// CodeNoMember: this member does not belong to the pool.
	CodeNoMember
	// CodeUnknownVM, CodeUnknownMember: there is no such VM, member or component.
	CodeUnknownVM
	CodeUnknownMember
	// CodeExists: there is one already.
	CodeExists
	// CodeChanged: it is not as the giver of the command saw it.
	CodeChanged
	// CodeNoAnswer: the host that has to do it does not answer.
	CodeNoAnswer
	// CodeNotHere: the VM is just changing its place, or does not run; or there is no copy where the command says.
	CodeNotHere
	// CodeOtherHomeNotReady: the VM's other home has not all of it, does not answer, or cannot run it.
	CodeOtherHomeNotReady
	// CodeNotProtected: the VM has one copy only at present.
	CodeNotProtected
	// CodeOnlyCopy: it is the only copy that has everything.
	CodeOnlyCopy
	// CodeRunning: the VM runs, or may; or a member that is said to be dead does.
	CodeRunning
	// CodeOff, CodeNotOff: the VM is switched off, or has to be first.
	CodeOff
	CodeNotOff
	// CodeOutOfService: the VM failed too often.
	CodeOutOfService
	// CodePolicy: policies, or the room that is left, do not allow it.
	CodePolicy
	// CodeUnavailable: the host leaves the pool or is in maintenance, or is not in it.
	CodeUnavailable
	// CodeRecoveryCopy: the VM's recovery copy does not allow it, or is not as it has to be.
	CodeRecoveryCopy
	// CodeSharedStorage: the VM's disk is shared storage, or is not.
	CodeSharedStorage
	// CodeBusy: another command about the VM is under way.
	CodeBusy
	// CodeReplaced: a later command takes its place.
	CodeReplaced
	// CodeTooLarge: there is no room for it among the documents, or the pool has as many members as it can.
	CodeTooLarge
	// CodeFailed: it was tried, and did not work.
	CodeFailed
	// CodeInvalid: there is no such order.
	CodeInvalid
	// CodeOldCopy: the copy may be older than what others have acknowledged.
	CodeOldCopy

	NumCodes
)

var codeNames = [...]string{
	CodeNone: "none", CodeNoQuorum: "no-majority", CodeOutcomeUnknown: "outcome-unknown", CodeOldMember: "old-member", CodeNoMember: "no-member",
	CodeUnknownVM: "unknown-vm", CodeUnknownMember: "unknown-member", CodeExists: "exists", CodeChanged: "changed", CodeNoAnswer: "no-answer",
	CodeNotHere: "not-here", CodeOtherHomeNotReady: "other-home-not-ready", CodeNotProtected: "not-protected", CodeOnlyCopy: "only-copy",
	CodeRunning: "running", CodeOff: "off", CodeNotOff: "not-off", CodeOutOfService: "out-of-service", CodePolicy: "policy",
	CodeUnavailable: "unavailable", CodeRecoveryCopy: "recovery-copy", CodeSharedStorage: "shared-storage", CodeBusy: "busy", CodeReplaced: "replaced",
	CodeTooLarge: "too-large", CodeFailed: "failed", CodeInvalid: "invalid",
	CodeOldCopy: "old-copy",
}

func (c Code) String() string { return name(codeNames[:], int(c)) }
