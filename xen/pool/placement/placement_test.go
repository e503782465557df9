package placement

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/policyfile"
)

func TestStoredDocumentsOpen(t *testing.T) {
	var policies policyfile.Document
	require.NoError(t, json.Unmarshal([]byte(`{"format":1,"hosts":{"a":{"memory":"60GiB","site":"north"}},`+
		`"groups":{"clinic":{"apart":"copies","level":"ft"}},"vms":{"db":{"group":"clinic","start-order":"1"}},`+
		`"apart":[{"vms":["dns1","dns2"],"copies":true}]}`), &policies))
	require.Equal(t, `[host.a]
site = "north"
memory = "60GiB"

[group.clinic]
vms = ["db"]
level = "ft"
apart = "copies"

[vm.db]
start-order = 1

[[apart]]
vms = ["dns1", "dns2"]
copies = true
`, policies.Policies.Format())

	var host hostDocument
	require.NoError(t, json.Unmarshal([]byte(`{"format":1,"capacityMiB":61234,"unfit":[2,33]}`), &host))
	require.Equal(t, hostDocument{1, 61234, []model.VMID{2, 33}}, host)
}

func TestNamesGetDistinctNumbers(t *testing.T) {
	n, seen := numbers{most: 255}, map[uint32]bool{0: true}
	for i := range 255 {
		number := n.of(fmt.Sprint("site", i))
		require.False(t, seen[number])
		require.LessOrEqual(t, number, uint32(255))
		require.Equal(t, number, n.of(fmt.Sprint("site", i)))
		seen[number] = true
	}
	require.Zero(t, n.of(""))
}

func drawRules(t *rapid.T) *policy.Rules {
	r, few := &policy.Rules{}, func() int { return rapid.IntRange(0, 2).Draw(t, "value") }
	for id := 1; id <= 3; id++ {
		r.Apply(model.NodeID(id), 0, model.Policy{Kind: model.PolicyHost, Site: model.Site(few()), Memory: uint32(few())})
		r.Apply(0, model.VMID(id), model.Policy{Kind: model.PolicyVM, Sites: model.SiteRule(few()), Memory: uint32(few())})
		group := model.Policy{Kind: model.PolicyGroup, Group: model.GroupID(id), Apart: model.Apart(few())}
		r.Apply(0, 0, group)
		for vm := model.VMID(1); vm <= 3 && group.Apart != model.ApartNot; vm++ {
			r.Apply(0, vm, model.Policy{Kind: model.PolicyMember, Group: group.Group, Member: few() > 0})
		}
	}
	return r
}

// Whoever makes the first statement that is missing, again and again, gets from any rules to any others, and is never refused.
func TestStatementsConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		from, to := drawRules(t), drawRules(t)
		missing := func() []model.Command { return statements(from, to, model.Nodes(1, 2, 3), []model.VMID{1, 2, 3}) }
		for range len(missing()) {
			o := missing()[0]
			require.NoError(t, from.Check(o.Node, o.VM, o.Policy))
			from.Apply(o.Node, o.VM, o.Policy)
		}
		require.Empty(t, missing())
		require.Equal(t, fmt.Sprint(to), fmt.Sprint(from))
	})
}

func TestPredecessorThatRebootsIsAwaitedOnce(t *testing.T) {
	now := time.Now()
	p := predecessor{delay: time.Minute, timeout: time.Hour}
	p.observe(cluster.Boot{Age: new(10 * time.Second)}, now)
	p.observe(cluster.Boot{Waiting: true}, now.Add(20*time.Second))
	p.observe(cluster.Boot{Age: new(time.Second)}, now.Add(40*time.Second))
	require.Equal(t, now.Add(50*time.Second), p.until)
}
