// Package turns does nothing. It handed a connection to another goroutine while its reader executed a request; readers now
// only queue requests. The package remains so that programs which import it still compile.
package turns

import "time"

// Reader is the reader of a connection, which is never replaced.
//
// Deprecated: queue the request instead of executing it in the reader.
type Reader struct{}

// Do calls f and returns true.
func (*Reader) Do(f func()) bool {
	f()
	return true
}

// Away returns 0.
func (*Reader) Away() time.Duration { return 0 }

// Relieve does nothing.
func (*Reader) Relieve(read func()) {}

// Group is the type of link.Config.Readers and nbd.Export.Readers, which are ignored.
type Group struct{}

// Add does nothing, and neither does the function that it returns.
func (*Group) Add(relieve func()) (remove func()) { return func() {} }

// Relieve does nothing.
func (*Group) Relieve() {}
