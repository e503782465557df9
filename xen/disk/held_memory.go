package disk

// Memory is a budget that held writes share with other users. No method may wait.
type Memory interface {
	// Reserve takes so many bytes, and reports whether they were free.
	Reserve(bytes int64) bool
	Release(bytes int64)
}

// UseMemory keeps writes in memory only as far as m grants it; the others go to files. It must be called before the first Hold.
func (h *Held) UseMemory(m Memory) { h.spill.budget = m }
