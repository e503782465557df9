package manage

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

// identities has, for each thing that a command names, a text that no other thing of that name ever has. Members compare keys and
// values with those of other releases, so their form has to stay as it is.
type identities map[string]string

// identityKey returns a key such as "the VM db". It is cut to fit the limits of a request, which a name alone may reach.
func identityKey(kind, name string) string { return fmt.Sprintf("the %s %.200s", kind, name) }

// The arguments of commands that may have the name of a VM or of a member.
var (
	vmArguments     = []string{"vm", "name"}
	memberArguments = []string{"member", "name", "on", "from", "to", "second"}
)

// identify returns the identities of what a request names and the pool has. The plan, which may be nil, adds what its inspection has found.
func (m *core) identify(r request, p *plan) identities {
	found := identities{}
	if r.field() == nil {
		return found
	}
	for _, argument := range vmArguments {
		name := r.argument(argument)
		id := m.node.FindVM(name)
		if id == 0 {
			continue
		}
		found[identityKey("VM", name)] = fmt.Sprintf("%d.%d", id, m.node.Pool().Past(id)) // its number alone is used again
		if key := r.argument("snapshot"); key != "" {
			snapshots := snapshots.ReadCatalogue(m.node, id)
			if entry := snapshots.Find(key); entry != nil {
				found[identityKey("snapshot", key)] = entry.ID
			}
		}
	}
	for _, argument := range memberArguments {
		name := r.argument(argument)
		if key := m.node.Member(m.node.FindMember(name)).Key; key != "" {
			found[identityKey("member", name)] = string(key)
		}
	}
	if p != nil {
		maps.Copy(found, p.identities)
	}
	return found
}

// refusingNamesakes returns a planner that also adds to found what the request's names stand for, and refuses a namesake.
func (m *core) refusingNamesakes(planner planner, found identities) planner {
	return func(r request) (*plan, error) {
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
func refuseNamesake(r request, found identities) error {
	for _, what := range slices.Sorted(maps.Keys(found)) {
		if seen, has := r.Identities[what]; has && seen != found[what] {
			text := capitalize(what) + " is no longer the one that this command was checked for. Check it, and give the command again."
			return refuse(model.CodeChanged, text, "holdfast status").permanent()
		}
	}
	return nil
}
