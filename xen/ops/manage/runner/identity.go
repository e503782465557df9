package runner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/snapshots"
)

// A command names what it is about, and a name can pass to something else while its caller reads a dry run, or waits for a refusal to
// end. So those answers say what each name stood for, the caller sends that back, and the runner refuses a namesake.

// Identities has, for each thing that a command names, a text that no other thing of that name ever has. Members compare keys and
// values with those of other releases, so their form has to stay as it is.
type Identities map[string]string

// IdentityKey returns a key such as "the VM db". It is cut to fit the limits of a request, which a name alone may reach.
func IdentityKey(kind, name string) string { return fmt.Sprintf("the %s %.200s", kind, name) }

// The arguments of commands that may have the name of a VM or of a member.
var (
	vmArguments     = []string{"vm", "name"}
	memberArguments = []string{"member", "name", "on", "from", "to", "second"}
)

// identify returns the identities of what a request names and the pool has. The plan, which may be nil, adds what its inspection has found.
func (m *Core) identify(r Request, p *Plan) Identities {
	found := Identities{}
	if r.Field() == nil {
		return found
	}
	for _, argument := range vmArguments {
		name := r.Argument(argument)
		id := m.node.FindVM(name)
		if id == 0 {
			continue
		}
		found[IdentityKey("VM", name)] = fmt.Sprintf("%d.%d", id, m.node.Pool().Past(id)) // its number alone is used again
		if key := r.Argument("snapshot"); key != "" {
			snapshots := snapshots.ReadCatalogue(m.node, id)
			if entry := snapshots.Find(key); entry != nil {
				found[IdentityKey("snapshot", key)] = entry.ID
			}
		}
	}
	for _, argument := range memberArguments {
		name := r.Argument(argument)
		if key := m.node.Member(m.node.FindMember(name)).Key; key != "" {
			found[IdentityKey("member", name)] = string(key)
		}
	}
	if p != nil {
		maps.Copy(found, p.Identities)
	}
	return found
}

// RefusingNamesakes returns a planner that also adds to found what the request's names stand for, and refuses a namesake.
func (m *Core) RefusingNamesakes(planner Planner, found Identities) Planner {
	return func(r Request) (*Plan, error) {
		p, err := planner(r)
		maps.Copy(found, m.identify(r, p))
		return p, cmp.Or(refuseNamesake(r, found), err)
	}
}

// invitesRequest reports whether an answer is one that a caller confirms, or waits out.
func invitesRequest(answer *v1.DoResponse) bool {
	return answer.State == v1.DoResponse_POSSIBLE || answer.State == v1.DoResponse_REFUSED
}

// refuseNamesake refuses a request whose caller has seen another thing under one of its names. A name that stands for nothing any more
// is left to the planner.
func refuseNamesake(r Request, found Identities) error {
	for _, what := range slices.Sorted(maps.Keys(found)) {
		if seen, has := r.Identities[what]; has && seen != found[what] {
			text := Capitalize(what) + " is no longer the one that this command was checked for. Check it, and give the command again."
			return Refuse(model.CodeChanged, text, "holdfast status").Permanent()
		}
	}
	return nil
}
