package pool

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// A leaving host is the home of no VM as soon as its successors are chosen, which is long before they have the data. The log cannot
// tell when they have every block (R11), so it retains the host as a member until a runner says so:
//
//	KindLeave, KeepCopy ─► leaving, retained ─► KindRehome of each VM ─► KindLeave, KeepCopy, Override ─► no member

// dismiss ends the retention of a host that is the home of no VM any more.
func dismiss(m Members, vms []Config, host model.NodeID) (Members, error) {
	if !m.Retained.Has(host) {
		return m, fmt.Errorf("%w: it is not leaving", ErrMember)
	}
	for i := range vms {
		if vms[i].Hosts().Has(host) { // a forced start has gone back to its copy
			return m, fmt.Errorf("%w, and still has VM %d", ErrLeaving, vms[i].VM)
		}
	}
	m.Retained = m.Retained.Without(host)
	return m, nil
}

// retains reports whether KeepCopy is about old copies in changes of this kind.
func (k Kind) retains() bool { return k == KindLeave || k == KindAddRecovery }

// Dismisses reports whether the change lets a retained host go.
func (c *Change) Dismisses() bool { return c.Kind == KindLeave && c.KeepCopy && c.Override }

// sectionRetained marks the section of the snapshot with the retained hosts.
const sectionRetained = 8

// appendRetained appends that section, if there are any: the mark, and the set of hosts.
func appendRetained(b []byte, hosts model.NodeSet) []byte {
	if hosts.Empty() {
		return b
	}
	return protowire.AppendVarint(append(b, sectionRetained), uint64(hosts))
}

// retained reads what appendRetained wrote.
func (d *decoder) retained(s *State) {
	d.at++ // the mark
	m := &s.members
	m.Retained = d.nodes("retained hosts")
	if m.Retained.Empty() || m.Retained&^(m.Leaving&m.Hosts) != 0 {
		d.fail("hosts %v are retained, and hosts %v leave, of %v", m.Retained, m.Leaving, m.Hosts)
	}
}
