package control

// Note returns what the last SetNote stored, in this life or an earlier one.
func (l *Log) Note() []byte { return []byte(l.state.note) }

// SetNote stores data that belongs to this member alone. It is part of every record from the next Drain on, so it
// becomes durable together with whatever else that Drain persists, and it survives when the log is replaced.
//
// Versions that know no note refuse a store that has one. So when the note becomes empty the store is rewritten.
func (l *Log) SetNote(data []byte) {
	if l.state.note == string(data) {
		return
	}
	l.state.note, l.needState = string(data), true
	l.needBase = l.needBase || len(data) == 0
}
