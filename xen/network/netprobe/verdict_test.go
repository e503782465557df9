package netprobe

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// lost returns the evidence of a host with a referee on the network and one on the management network. 0 is no opinion.
func lost(network, management Reach) Evidence {
	e := Evidence{Reception: Lost, Proven: true}
	for i, reach := range []Reach{network, management} {
		if reach != 0 {
			e.Opinions = append(e.Opinions, Opinion{Referee{Member: 3, Management: i == 1}, reach})
		}
	}
	return e
}

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		previous     Verdict
		own, partner Evidence
		want         Verdict
	}{
		"the VLAN is lost":                 {Works, lost(Silent, Steady), lost(Steady, Steady), CutOff},
		"the uplink is lost":               {Works, lost(0, Silent), lost(0, Steady), CutOff},
		"only management is lost":          {Works, lost(Steady, Silent), lost(Steady, Steady), Undecided},
		"the VLAN outweighs management":    {Works, lost(Steady, Silent), lost(Silent, Steady), PartnerCutOff},
		"this host has not asked":          {Works, lost(0, 0), lost(Steady, Steady), Undecided},
		"the switch is down":               {Works, lost(Silent, Silent), lost(Silent, Silent), Undecided},
		"one port is back":                 {Undecided, lost(Silent, Silent), lost(Returned, Returned), Undecided},
		"the referee is gone":              {CutOff, lost(Silent, 0), lost(Silent, 0), CutOff},
		"the fault has changed sides":      {CutOff, lost(0, Returned), lost(0, Silent), Undecided},
		"probes are back in one direction": {CutOff, Evidence{Reception: Good}, Evidence{}, CutOff},
		"only the partner has an uplink":   {Unknown, Evidence{NoUplink: true}, lost(0, 0), CutOff},
	} {
		assert.Equal(t, c.want, judge(c.previous, c.own, c.partner), name)
	}
}

func TestJudgeProperties(t *testing.T) {
	evidence := rapid.Custom(func(t *rapid.T) Evidence {
		reach := rapid.SampledFrom([]Reach{0, Silent, Returned, Steady})
		e := lost(reach.Draw(t, "network"), reach.Draw(t, "management"))
		e.Reception = rapid.SampledFrom([]Reception{Lost, Pending, Good, Unreliable}).Draw(t, "reception")
		e.Proven, e.NoUplink, e.NoCarrier = rapid.Bool().Draw(t, "proven"), rapid.Bool().Draw(t, "uplink"), rapid.Bool().Draw(t, "carrier")
		return e
	})
	rapid.Check(t, func(t *rapid.T) {
		own, partner := evidence.Draw(t, "own"), evidence.Draw(t, "partner")
		for previous := range PartnerCutOff + 1 {
			verdict := judge(previous, own, partner)
			require.Equal(t, verdict.mirrored(), judge(previous.mirrored(), partner, own), "the partners agree")
			require.Equal(t, verdict, judge(verdict, own, partner), "it does not flap")
			if verdict == CutOff && previous != CutOff {
				require.Contains(t, []Reception{own.Reception, partner.Reception}, Lost)
				require.False(t, own.reaches(onNetwork))
			}
		}
	})
}
