package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/control"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

func TestNextChange(t *testing.T) {
	five := pool.Members{Hosts: model.Nodes(1, 2, 3, 4, 5)}
	with := func(change func(*electorate)) electorate {
		e := electorate{members: five, want: 3, self: 1, voters: model.Nodes(1, 3, 5), learners: model.Nodes(2, 4)}
		change(&e)
		return e
	}
	for _, c := range []struct {
		name   string
		e      electorate
		change control.Change
		node   model.NodeID
	}{
		{"all well", with(func(*electorate) {}), 0, 0},
		{"a voter is silent", with(func(e *electorate) { e.silent = model.Nodes(5) }), 0, 0},
		{"a voter is lost", with(func(e *electorate) { e.silent, e.lost = model.Nodes(5), model.Nodes(5) }), control.Vote, 2},
		{"the lowest learner is silent too", with(func(e *electorate) { e.silent, e.lost = model.Nodes(2, 5), model.Nodes(5) }), control.Vote, 4},
		{"the lowest learner is heard badly", with(func(e *electorate) { e.silent, e.lost, e.badly = model.Nodes(5), model.Nodes(5), model.Nodes(2) }), control.Vote, 4},
		{"a voter is heard badly", with(func(e *electorate) { e.lost, e.badly = model.Nodes(5), model.Nodes(5) }), control.Vote, 2},
		{"everybody is heard badly", with(func(e *electorate) { e.lost, e.badly = model.Nodes(3, 5), model.Nodes(2, 3, 4, 5) }), 0, 0},
		{"nobody can replace it", with(func(e *electorate) { e.silent, e.lost = model.Nodes(2, 4, 5), model.Nodes(5) }), 0, 0},
		{"its successor votes", with(func(e *electorate) {
			e.silent, e.lost, e.voters, e.learners = model.Nodes(5), model.Nodes(5), model.Nodes(1, 2, 3, 5), model.Nodes(4)
		}), control.Learn, 5},
		{"it came back meanwhile", with(func(e *electorate) { e.voters, e.learners = model.Nodes(1, 2, 3, 5), model.Nodes(4) }), control.Learn, 5},
		{"a leader is not superfluous", with(func(e *electorate) { e.self, e.voters, e.learners = 5, model.Nodes(1, 2, 3, 5), model.Nodes(4) }), control.Learn, 3},
		{"the witness may vote", with(func(e *electorate) {
			e.members.Witness, e.learners, e.lost = 6, model.Nodes(2, 4, 6), model.Nodes(5)
		}), control.Vote, 6},
		{"a leaving host gets no vote", with(func(e *electorate) { e.members.Leaving, e.lost = model.Nodes(2), model.Nodes(5) }), control.Vote, 4},
		{"a leaving host votes if there is nobody else", with(func(e *electorate) {
			e.members.Leaving, e.silent, e.lost = model.Nodes(2), model.Nodes(4, 5), model.Nodes(5)
		}), control.Vote, 2},
		{"a host joined", with(func(e *electorate) { e.members.Hosts = e.members.Hosts.With(6) }), control.Learn, 6},
		{"a host joined and is silent", with(func(e *electorate) { e.members.Hosts, e.silent = e.members.Hosts.With(6), model.Nodes(6) }), 0, 0},
		{"a voter left", with(func(e *electorate) { e.members.Hosts = e.members.Hosts.Without(5) }), control.Vote, 2},
		{"a voter left and nobody can replace it", with(func(e *electorate) {
			e.members.Hosts, e.silent = e.members.Hosts.Without(5), model.Nodes(2, 4)
		}), 0, 0},
		{"a voter left and two members stay", with(func(e *electorate) { e.members.Hosts, e.learners = model.Nodes(1, 3), 0 }), control.Learn, 5},
		{"a voter left and was replaced", with(func(e *electorate) {
			e.members.Hosts, e.voters, e.learners = e.members.Hosts.Without(5), model.Nodes(1, 2, 3, 5), model.Nodes(4)
		}), control.Learn, 5},
		{"a learner left and does not know", with(func(e *electorate) { e.members.Hosts = e.members.Hosts.Without(4) }), 0, 0},
		{"a learner left and knows", with(func(e *electorate) { e.members.Hosts, e.gone = e.members.Hosts.Without(4), model.Nodes(4) }), control.Remove, 4},
		{"a joining host does not know yet", with(func(e *electorate) { e.gone = model.Nodes(4) }), 0, 0},
		{"after an override", electorate{members: pool.Members{Hosts: model.Nodes(1, 2)}, self: 1, voters: model.Nodes(1)}, control.Learn, 2},
		{"after an override, later", electorate{members: pool.Members{Hosts: model.Nodes(1, 2)}, self: 1, voters: model.Nodes(1), learners: model.Nodes(2)}, control.Vote, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			change, node := c.e.next()
			require.Equal(t, c.change, change)
			require.Equal(t, c.node, node)
		})
	}
}

// Whatever the control log's members are, the changes come to an end. Then as many members vote as are wanted, all of
// them of the pool if it has enough that are heard. At no time are there fewer voters than before, or fewer heard.
func TestChangesEnd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		set := func(what string) model.NodeSet {
			return model.NodeSet(rapid.Uint64Range(0, 1<<8-1).Draw(t, what)) &^ 1
		}
		e := electorate{members: pool.Members{Hosts: set("hosts") | model.Nodes(1, 2)}, self: 1, want: rapid.SampledFrom([]int{0, 3, 5}).Draw(t, "want")}
		e.voters = set("voters") | model.Nodes(1)
		e.learners = set("learners") &^ e.voters
		e.gone = ^e.members.All()
		e.lost = set("lost") &^ model.Nodes(1)
		e.silent = e.lost
		heard := (e.voters & e.members.All() &^ e.lost).Len()
		want, voters := pool.VotersWanted(e.members.All().Len(), e.want), e.voters.Len()
		for steps := 0; ; steps++ {
			require.Less(t, steps, 40, "the changes never end")
			change, id := e.next()
			if change == 0 {
				break
			}
			e.voters, e.learners = e.voters.Without(id), e.learners.Without(id)
			switch change {
			case control.Vote:
				e.voters = e.voters.With(id)
			case control.Learn:
				e.learners = e.learners.With(id)
			}
			now := (e.voters & e.members.All() &^ e.lost).Len()
			require.GreaterOrEqual(t, now, min(heard, want))
			require.GreaterOrEqual(t, e.voters.Len(), min(voters, want))
			heard, voters = now, e.voters.Len()
		}
		able := (e.members.All() &^ e.lost).Len()
		if able >= want {
			require.Zero(t, e.voters&^e.members.All())
		}
		require.GreaterOrEqual(t, heard, min(want, able))
		require.LessOrEqual(t, e.voters.Len(), max(want, heard))
	})
}

func TestVotersSpreadOverTheSitesOfSplitPairs(t *testing.T) {
	e := electorate{
		members: pool.Members{Hosts: model.Nodes(1, 2, 3, 4), Witness: 5}, self: 2, voters: model.Nodes(1, 2, 5), learners: model.Nodes(3, 4),
		sites: [model.MaxNode + 1]model.Site{1: 7, 2: 7, 3: 9, 4: 9}, vms: []pool.Config{{Homes: model.Nodes(1, 2), Recovery: 3}},
	}
	requireNext := func(change control.Change, id model.NodeID) {
		t.Helper()
		gotChange, got := e.next()
		require.Equal(t, change, gotChange)
		require.Equal(t, id, got)
	}
	requireNext(0, model.NoNode)
	e.vms, e.silent = append(e.vms, pool.Config{Homes: model.Nodes(1, 4)}), model.Nodes(5)
	requireNext(0, model.NoNode)
	e.silent = 0
	requireNext(control.Vote, 4)
	e.voters, e.learners = model.Nodes(1, 2, 4, 5), model.Nodes(3)
	requireNext(control.Learn, 1)
	e.voters, e.learners = model.Nodes(2, 4, 5), model.Nodes(1, 3)
	requireNext(0, model.NoNode)
}

// settleVotes applies the electorate's changes until there are none, and fails if a promotion is undone by the very next change.
func settleVotes(t require.TestingT, e *electorate) {
	justPromoted := model.NoNode
	for range 40 {
		switch change, id := e.next(); change {
		case control.Vote:
			e.voters, e.learners = e.voters.With(id), e.learners.Without(id)
			justPromoted = id
		case control.Learn:
			require.NotEqual(t, justPromoted, id, "its vote flaps")
			e.voters, e.learners = e.voters.Without(id), e.learners.With(id)
			justPromoted = model.NoNode
		default:
			return
		}
	}
	require.Fail(t, "the changes never end")
}

func TestVoteReturns(t *testing.T) {
	const a, b, c, w = 1, 2, 3, 4
	returned, unmoved := model.Nodes(a, b, w), model.Nodes(a, c, w)
	for name, test := range map[string]struct {
		change func(*electorate)
		voters model.NodeSet
	}{
		"from a recovery host":            {func(*electorate) {}, returned},
		"from a recovery host that leads": {func(e *electorate) { e.self = c }, returned},
		"to the site of the other home":   {func(e *electorate) { e.sites[a], e.sites[b], e.sites[c] = 1, 1, 2 }, returned},
		"to the witness":                  {func(e *electorate) { e.voters = model.Nodes(a, b, c) }, returned},
		"to the witness, from any host":   {func(e *electorate) { e.voters, e.vms[0].Recovery = model.Nodes(a, b, c), 0 }, returned},
		"from a lost voter to a host that is still heard badly": {func(e *electorate) {
			e.lost, e.badly, e.silent = model.Nodes(b, c), model.Nodes(b), model.Nodes(c)
		}, returned},

		"not to a host that has just returned": {func(e *electorate) { e.stable = 0 }, unmoved},
		"not to a host that is heard badly":    {func(e *electorate) { e.badly = model.Nodes(b) }, unmoved},
		"not to a host in maintenance":         {func(e *electorate) { e.members.Maintenance = model.Nodes(b) }, unmoved},
		"not to a host that fails too often":   {func(e *electorate) { e.outOfService = model.Nodes(b) }, unmoved},
		"not while a voter is silent":          {func(e *electorate) { e.silent = model.Nodes(w) }, unmoved},
		"not from the home of another VM":      {func(e *electorate) { e.vms = append(e.vms, pool.Config{Homes: model.Nodes(a, c)}) }, unmoved},
	} {
		t.Run(name, func(t *testing.T) {
			e := electorate{
				members: pool.Members{Hosts: model.Nodes(a, b, c), Witness: w}, self: a, voters: unmoved, stable: model.Nodes(b, c, w),
				vms: []pool.Config{{Homes: model.Nodes(a, b), Recovery: c}},
			}
			test.change(&e)
			e.learners = e.members.All() &^ e.voters
			settleVotes(t, &e)
			require.Equal(t, test.voters, e.voters)
		})
	}
}

// Whatever the members' health, sites and VMs are, the votes come to rest.
func TestNoVoteFlaps(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 50_000 {
		hosts := 3 + random.IntN(5)
		anyHost := func() model.NodeID { return model.NodeID(1 + random.IntN(hosts)) }
		e := electorate{self: anyHost(), want: 3 + 2*random.IntN(2)}
		for id := range model.NodeID(hosts) {
			e.members.Hosts = e.members.Hosts.With(id + 1)
		}
		if random.IntN(2) == 0 {
			e.members.Witness = model.NodeID(hosts + 1)
		}
		all := e.members.All()
		some := func() model.NodeSet {
			if random.IntN(2) == 0 {
				return 0
			}
			return model.NodeSet(random.Uint64()) & all.Without(e.self)
		}
		e.voters = all &^ some()
		for e.voters.Len() > pool.VotersWanted(all.Len(), e.want) {
			e.voters = e.voters.Without(anyHost()).With(e.self)
		}
		e.learners = all &^ e.voters
		e.silent, e.badly, e.lost, e.stable = some(), some(), some(), ^some()
		e.members.Leaving = some() & e.members.Hosts
		for id := range all.All() {
			e.sites[id] = model.Site(random.IntN(4))
		}
		for range random.IntN(4) {
			e.vms = append(e.vms, pool.Config{Homes: model.Nodes(anyHost(), anyHost()), Recovery: anyHost()})
		}
		settleVotes(t, &e)
	}
}
