// Package state is what a guest is made of while it stands still: its memory, its processors, its device model.
//
//	Pages ── Encoder ──► bytes ── Decode ──► Changes ── Apply ──► pages of the twin
//
// Of a page that was sent before, an Encoder says only what changed in it where that is less than half a page, and nothing if
// it has not changed.
//
// Once the Encoder's cache is full, it admits one miss in eight and evicts by CLOCK, so that a scan does not flush it. A page that
// keeps changing by more than half is compared again after at most 17 checkpoints that contain it. Neither holds for pages that are
// known to recur. 2,048 pages or more are encoded by up to four threads.
//
// AppendDifferences and ApplyDifferences use the same encoding for the fields of a Machine.
package state
