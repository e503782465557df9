package replace

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/vm/volume"
)

// progress is the last step that a job has completed. It lives only in the daemon that runs the job.
type progress uint8

const (
	begun progress = iota
	staged
	verified
	reserved // other commands can see that the VM is about to be stopped
	restartRequested
	stopped
	kept
	committed // it can no longer be cancelled
	decided
	paired
	started
)

// state is all that the next step depends on.
type state struct {
	// The job.
	progress    progress
	replaces    bool            // it has new data for the disks
	mustBeOff   bool            // it may not stop the VM
	ownsRestart bool            // it has put a restart into the log, or has adopted one
	chosen      volume.KeptCopy // the copy from which it is to start the VM; zero: none

	// The pool's log.
	vm             pool.Config
	retired        bool // the VM is out of service
	restartPending bool
	restartGen     model.Gen // in which that was requested
	choice         volume.KeptCopy
	choicePending  bool

	// This host.
	disks diskState

	// What else is under way. obstacle also has the command's own objection to the decision.
	obstacle     error
	mustWait     bool // before the VM is stopped
	mustNotStart bool
}

// diskState is what this host's volume says about a job.
type diskState struct {
	present bool // there is a volume
	closed  bool
	// unchanged says that the copy has been closed ever since it was kept, and is still laid out like the stage.
	unchanged bool
	// began says that this daemon has set out to write the stage. interrupted says that a start has taken that over.
	began, written, interrupted bool
	// writeErr is why the last attempt to write it has failed. failure is that too, but outlasts the opening of the copy.
	writeErr, failure error
}

type action uint8

const (
	wait action = iota
	finish
	fail

	stage
	verify
	reserve
	requestRestart
	stopInAnyGeneration
	keep
	commit
	decide

	renewChoice
	pair
	returnToService
	switchOn
	forceStart

	stop
	start
	endRestart
)

// step is what a job does next.
type step struct {
	action action
	err    error // why it fails
}

func failWith(err error) step { return step{fail, err} }

var (
	// ErrStartedFirst ends a restore whose decision has reached the log only after a start of the VM. The disks are as they were.
	ErrStartedFirst error = Definite{errors.New("the VM was started before its disks could be replaced")}
	// ErrSwitchedOff ends a restart that has found the VM off before it could begin.
	ErrSwitchedOff = errors.New("the VM was switched off meanwhile")
	// ErrNotOff ends a job that may not stop its VM, and has found it on.
	ErrNotOff = errors.New("the VM was started meanwhile")
	// ErrDisksChanged ends a job whose stage no longer fits the VM's disks. The VM is untouched.
	ErrDisksChanged = errors.New("the VM's disks have changed meanwhile")

	errInterrupted = errors.New("a failure or another command came in between")
	errOvertaken   = errors.New("another operation on the VM came in between")
)

// Definite is the failure of a job that cannot continue without a repair or an operator. After any other, such as a timeout, it may.
type Definite struct{ Err error }

func (d Definite) Error() string { return d.Err.Error() }
func (d Definite) Unwrap() error { return d.Err }

func next(s *state) step {
	switch hasChoice := s.chosen.Host != model.NoNode; {
	case s.replaces && s.progress < decided:
		return nextBeforeDecision(s)
	case hasChoice && s.progress < started:
		return nextOfChoice(s)
	case s.ownsRestart:
		return nextOfRestart(s)
	case hasChoice:
		return step{action: finish}
	case s.vm.Off || s.vm.Gen == 0:
		return failWith(ErrSwitchedOff)
	}
	return step{action: requestRestart}
}

// nextBeforeDecision goes as far as the decision. It gives up at anything unexpected, because nothing is lost by that yet.
func nextBeforeDecision(s *state) step {
	// An operator's stop replaces the restart in the log, and means that the VM is to stay off.
	restartEnded := s.ownsRestart && !s.restartPending
	switch {
	case s.vm.Gen == 0 || restartEnded:
		return failWith(errInterrupted)
	case s.obstacle != nil:
		return failWith(s.obstacle)
	case s.progress == begun:
		return step{action: stage}
	case s.progress < reserved && s.mustWait:
		return step{action: wait}
	case s.progress == staged:
		return step{action: verify}
	case s.mustBeOff && !s.vm.Off:
		return failWith(ErrNotOff)
	case s.progress == verified:
		return step{action: reserve}
	case s.progress == reserved && !s.vm.Off:
		return step{action: requestRestart}
	case s.progress == restartRequested && !s.vm.Off:
		return step{action: stopInAnyGeneration} // a guest that keeps crashing stays in none for long
	case !s.vm.Off:
		return failWith(errInterrupted)
	case s.progress < kept:
		return step{action: keep}
	case !s.disks.unchanged: // the snapshot would lack what the VM has had since
		return failWith(errInterrupted)
	case s.progress == kept:
		return step{action: commit}
	}
	return step{action: decide}
}

// nextOfChoice starts the VM from the copy that the log has chosen.
func nextOfChoice(s *state) step {
	vm, isRestore := &s.vm, s.chosen.Restore != ""
	sameChoice := s.choice.Host == s.chosen.Host && s.choice.Restore == s.chosen.Restore
	// A VM that was only switched on has yet to be moved to the chosen host, or to drop its other copy.
	startedOnChosenHost := !vm.Off && vm.Primary == s.chosen.Host && vm.Cause != pool.KindOn && vm.Gen > s.choice.Gen
	switch {
	case sameChoice && !s.choicePending && startedOnChosenHost:
		return nextAfterOthersStart(s)
	case !sameChoice || !s.choicePending:
		return failWith(errOvertaken)
	case s.disks.writeErr != nil:
		return failWith(Definite{s.disks.writeErr})
	case isRestore && s.disks.written && s.progress < paired:
		return step{action: pair}
	case vm.Off && s.choice.Gen != vm.Gen: // the document lasts for one more generation, and the start needs that one
		return step{action: renewChoice}
	case isRestore && !s.disks.written, vm.Off && s.mustNotStart:
		return step{action: wait}
	case isRestore && s.retired: // it has failed with other disks
		return step{action: returnToService}
	case vm.Off && vm.Primary != s.chosen.Host: // the engine moves no VM that is off; both copies stay closed meanwhile
		return step{action: switchOn}
	}
	return step{action: forceStart}
}

// nextAfterOthersStart judges a start on the chosen host that was not this job's. That does not prove a restore, whose document may have
// reached the log after the start.
func nextAfterOthersStart(s *state) step {
	switch disks := &s.disks; {
	case s.chosen.Restore == "":
		return step{action: finish}
	case !disks.present:
		return failWith(errOvertaken)
	case !disks.began:
		return failWith(ErrStartedFirst)
	case disks.failure != nil:
		return failWith(Definite{disks.failure})
	case !disks.closed:
		return step{action: finish}
	case s.vm.InSync != model.Nodes(s.chosen.Host): // it may yet boot from the other copy
		return failWith(errOvertaken)
	case disks.written || disks.interrupted:
		return step{action: finish}
	}
	return step{action: wait}
}

// nextOfRestart depends on the log alone, so that any member can take it.
func nextOfRestart(s *state) step {
	switch {
	case !s.restartPending:
		return step{action: finish}
	case s.vm.Off:
		return step{action: start}
	case s.vm.Gen == s.restartGen:
		return step{action: stop}
	}
	return step{action: endRestart}
}
