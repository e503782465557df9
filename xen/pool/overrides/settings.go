package overrides

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/node"
)

// thePool is the name in a change that is about no VM.
const thePool = "the pool"

// maxNamed is how many undone changes are named, so that they fit into the document.
const maxNamed = 20

// poolSettings are the parts of the pool's documents that operators write.
var poolSettings = []struct {
	document uint16
	field    string // empty: the whole document
	words    string // if they end in a space, the part is a map, and each of its keys is named
}{
	{node.DocumentFailureDetection, "", "the setting failure-detection"},
	{node.DocumentSettings, "values", "the setting "},
	{node.DocumentPolicies, "hosts", "the policies of the member "},
	{node.DocumentPolicies, "groups", "the policies of the group "},
	{node.DocumentPolicies, "vms", "the policies of "},
	{node.DocumentPolicies, "apart", "the rules that keep VMs apart"},
	{node.DocumentDestinations, "folders", "the destination "},
	{node.DocumentIncremental, "", "the destination "},
	{node.DocumentRecoveryKeys, "", "the recovery keys"},
	{node.DocumentShares, "", "the share of the destination "},
	{node.DocumentMutes, "mutes", "the mutes of alerts"},
}

// undoneForPool returns the changes to members, settings, policies and users that void has and valid may lack. It names no values,
// because some are secret.
func undoneForPool(void, valid *pool.State, fork uint64) []string {
	if void.Applied() < fork {
		return nil
	}
	var undone []string
	for _, name := range revivedMembers(void, valid, fork, valid.Members().All()) {
		undone = append(undone, "the removal of the member "+name)
	}
	for _, s := range poolSettings {
		key := model.DocumentKey{Number: s.document}
		if void.Document(key).Revision < fork {
			continue
		}
		lost, kept := fieldOf(void.Document(key).Data, s.field), fieldOf(valid.Document(key).Data, s.field)
		if strings.HasSuffix(s.words, " ") {
			for _, name := range differingKeys(lost, kept) {
				undone = append(undone, "a change of "+s.words+name)
			}
		} else if lost != kept {
			undone = append(undone, "a change of "+s.words)
		}
	}
	undone = append(undone, undoneGrants(void, valid, fork)...)
	if len(undone) > maxNamed {
		undone = append(undone[:maxNamed], "further changes")
	}
	return undone
}

// undoneGrants names the users who got access in void. Those who lost some are not named, because that is repeated.
func undoneGrants(void, valid *pool.State, fork uint64) []string {
	type user struct{ Name, Role string }
	key := model.DocumentKey{Number: node.DocumentUsers}
	usersOf := func(state *pool.State) (list []user) {
		_ = json.Unmarshal([]byte(fieldOf(state.Document(key).Data, "users")), &list) // there may be none
		return list
	}
	if void.Document(key).Revision < fork {
		return nil
	}
	var undone []string
	kept := usersOf(valid)
	for _, u := range usersOf(void) {
		i := slices.IndexFunc(kept, func(other user) bool { return other.Name == u.Name })
		if i < 0 {
			undone = append(undone, "the addition of the user "+u.Name)
		} else if isPromotion(kept[i].Role, u.Role) {
			undone = append(undone, "the promotion of the user "+u.Name)
		}
	}
	return undone
}

func isPromotion(from, to string) bool {
	before, _ := api.ParseRole(from)
	after, _ := api.ParseRole(to)
	return after > before
}

func fieldsOf(object string) (fields map[string]json.RawMessage) {
	_ = json.Unmarshal([]byte(object), &fields) // a missing object has none
	return fields
}

func fieldOf(object, name string) string {
	if name == "" {
		return object
	}
	return string(fieldsOf(object)[name])
}

// differingKeys returns the sorted keys that only one of two JSON objects has, or that have different values.
func differingKeys(one, other string) []string {
	first, second := fieldsOf(one), fieldsOf(other)
	keys := slices.AppendSeq(slices.Collect(maps.Keys(first)), maps.Keys(second))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return string(first[key]) == string(second[key]) })
}
