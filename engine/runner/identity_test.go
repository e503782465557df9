package runner_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

func TestIdentity(t *testing.T) {
	type addresses = [model.NumLinks]string
	listed := addresses{"a1", "", "management"}
	var (
		host      = runner.Machine{Boot: "1", Addresses: listed}
		recabled  = runner.Machine{Boot: "1", Addresses: addresses{"a1", "a2", "management"}}
		rebooted  = runner.Machine{Boot: "2", Addresses: listed}
		elsewhere = runner.Machine{Boot: "3", Addresses: addresses{"", "", "elsewhere"}}
		forked    = runner.Machine{Boot: "1", Addresses: elsewhere.Addresses}
	)
	type claim struct {
		second  int
		machine runner.Machine
		want    runner.Verdict
	}
	// inTurn has both heard once a second, until the rival is refused.
	inTurn := func(holder, rival runner.Machine) (claims []claim) {
		for second := range 5 {
			claims = append(claims, claim{second, holder, runner.Admit}, claim{second, rival, runner.Wait})
		}
		claims[len(claims)-1].want = runner.Refuse
		return claims
	}
	for name, claims := range map[string][]claim{
		"a daemon restarts with another address": {{0, host, runner.Admit}, {0, recabled, runner.Admit}},
		"a host reboots":                         {{0, host, runner.Admit}, {4, rebooted, runner.Admit}},
		"late messages of the boot before prove nothing": {
			{0, host, runner.Admit}, {1, rebooted, runner.Wait}, {2, host, runner.Admit}, {2, host, runner.Admit},
			{3, rebooted, runner.Wait}, {4, rebooted, runner.Wait}, {5, rebooted, runner.Wait}, {6, rebooted, runner.Admit},
		},
		"a host moves":                   {{0, host, runner.Admit}, {3, elsewhere, runner.Wait}, {4, elsewhere, runner.Admit}},
		"a clone elsewhere":              inTurn(host, elsewhere),
		"a clone at the same addresses":  inTurn(host, rebooted),
		"a copy of a running VM":         inTurn(host, forked),
		"the clone is heard first":       {{0, elsewhere, runner.Wait}, {1, host, runner.Admit}, {4, elsewhere, runner.Wait}},
		"the listed machine comes back":  {{4, elsewhere, runner.Admit}, {5, host, runner.Admit}, {5, elsewhere, runner.Wait}},
		"the holder ends after refusals": append(inTurn(host, rebooted), claim{7, rebooted, runner.Refuse}, claim{8, rebooted, runner.Admit}),
	} {
		t.Run(name, func(t *testing.T) {
			identity := runner.NewIdentity(0, 4*time.Second)
			for n, c := range claims {
				now := model.Time(time.Duration(c.second) * time.Second)
				require.Equal(t, c.want, identity.Claim(now, c.machine, listed), "claim %d", n)
				holder, _ := identity.Holder()
				require.Equal(t, c.want == runner.Admit, holder == c.machine, "claim %d", n)
			}
		})
	}
}
