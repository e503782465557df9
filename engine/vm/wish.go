package vm

import "holdfast/engine/model"

// wish is an operator's order that takes this host several steps. It says that the VM is to be elsewhere, or its second
// copy, or it is about the recovery copy. There is one at a time, and it ends with the daemon.
type wish struct {
	*common
	partner *partner

	kind  model.OrderKind // 0: there is none
	move  model.Move      // of OrderMigrate
	until model.Time      // when it is given up, unless it has begun
}

func (w *wish) is(kind model.OrderKind) bool { return w.kind == kind }

// make begins a wish.
func (w *wish) make(kind model.OrderKind, until model.Time) { w.kind, w.until = kind, until }

// choose notes in which way the VM is to move.
func (w *wish) choose(how model.Move) { w.move = how }

// way returns that, or MoveDefault if no move is wished for.
func (w *wish) way() model.Move { return w.move }

// granted says that the wish has come true.
func (w *wish) granted() { w.end(Obstacle{}) }

// denied says that nothing comes of the wish, if there is one.
func (w *wish) denied(in Obstacle) {
	if w.kind == 0 {
		return
	}
	if w.is(model.OrderReplaceHome) {
		w.partner.stay()
	}
	w.end(in)
}

func (w *wish) end(in Obstacle) {
	w.kind, w.move, w.until = 0, 0, 0
	w.node.Answer(w.id, in)
}

// overdue reports whether the time of the wish is over.
func (w *wish) overdue() bool {
	if w.kind == 0 {
		return false
	}
	w.lookAgain(w.until)
	return w.now() >= w.until
}
