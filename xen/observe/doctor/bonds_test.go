package doctor

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSlowLACPBondsAreFound(t *testing.T) {
	assert.Equal(t, []string{"bond0"}, readSlowLACP(newFixture(`
		sys/class/net/bonding_masters=bond0 bond1 bond2
		sys/class/net/eth0/mtu=1500
		sys/class/net/bond0/bonding/mode=802.3ad 4
		sys/class/net/bond0/bonding/lacp_rate=slow 0
		sys/class/net/bond1/bonding/mode=802.3ad 4
		sys/class/net/bond1/bonding/lacp_rate=fast 1
		sys/class/net/bond2/bonding/mode=active-backup 1
		sys/class/net/bond2/bonding/lacp_rate=slow 0`)))
}

func TestRulesForBonds(t *testing.T) {
	testRules(t, []ruleCase{
		{"slow LACP", func(p plant) { p.b.facts.SlowLACP = []string{"bond0"} }, "WARNING links bond0 on b", ""},
	})
}
