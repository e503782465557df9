package daemontest

import v1 "holdfast/xen/api/holdfast/v1"

// FindToDo returns the first to-do with a code and a subject, or nil. An empty vm or member matches any.
func FindToDo(s *v1.StatusResponse, code, vm, member string) *v1.ToDo {
	for _, item := range s.GetToDoItems() {
		aboutSubject := (vm == "" || item.Vm == vm) && (member == "" || item.Member == member)
		if item.Code == code && aboutSubject {
			return item
		}
	}
	return nil
}

// AwaitToDo waits until FindToDo finds an item in this member's status, and returns it.
func (m *Member) AwaitToDo(code, vm, member string) (item *v1.ToDo) {
	m.t.Helper()
	m.Await(func(s *v1.StatusResponse) bool {
		item = FindToDo(s, code, vm, member)
		return item != nil
	})
	return item
}
