package metrics

// ImportEnded counts an import to this host. Its result is done or abandoned.
func (m *Set) ImportEnded(result string) {
	m.set.GetOrCreateCounter(m.Name("holdfast_imports_total", result)).Inc()
}
