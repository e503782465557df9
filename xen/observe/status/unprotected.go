package status

import (
	"fmt"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
)

// addUnprotected names the guests that are not in the pool, which REDUNDANT says nothing about. That is advice and no to-do,
// because an operator may want it so.
func (w *view) addUnprotected(s *v1.StatusResponse) {
	for id := range (w.members.Hosts & w.heard).All() {
		names := w.cfg.Inventory.Unprotected(id)
		if len(names) == 0 {
			continue
		}
		host := w.node.MemberName(id)
		s.Advice = append(s.Advice, fmt.Sprintf("%s runs %s without protection. To protect %s: %s",
			host, events.Some(names), names[0], api.Command("protect", names[0], "ha", "--on", host)))
	}
}
