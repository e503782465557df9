// Package iolock has a mutex that may be held across I/O.
//
// A goroutine that waits for a sync.Mutex stops the clock of a testing/synctest bubble. If the holder waits for a slow disk there, neither ever
// continues. Waiting for this mutex lets the clock run. Its state belongs to whoever embeds it, and it never starts a goroutine.
package iolock

import "sync"

// Mutex is a sync.Locker. The zero value is unlocked. It must not be copied after its first use.
//
// It must not be a package's variable: the runtime ends a process in which a goroutine wakes one of another bubble.
type Mutex struct {
	mu       sync.Mutex
	released sync.Cond
	held     bool
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.released.L == nil {
		m.released.L = &m.mu
	}
	for m.held {
		m.released.Wait()
	}
	m.held = true
}

// Unlock frees the mutex. It panics if that is not locked.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.held {
		panic("iolock: unlock of an unlocked mutex")
	}
	m.held = false
	m.released.Signal()
}
