package doctor

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/internal/pool/settings"
)

func TestOnlyEvidenceMakesAMachinePhysical(t *testing.T) {
	for dmi, want := range map[[3]string]bool{
		{"Dell Inc.", "PowerEdge R650", "23"}:             true,
		{"Microsoft Corporation", "Virtual Machine", "3"}: false,
		{"QEMU", "Standard PC", "1"}:                      false,
		{"Some Cloud", "Server", "1"}:                     false,
		{"LENOVO", "ThinkPad", "10"}:                      false,
		{}:                                                false,
	} {
		files := fstest.MapFS{}
		for i, name := range []string{"sys_vendor", "product_name", "chassis_type"} {
			files["sys/class/dmi/id/"+name] = &fstest.MapFile{Data: []byte(dmi[i] + "\n")}
		}
		assert.Equal(t, want, IsPhysical(fixture{MapFS: files}), dmi)
	}
}

func TestTheChoiceOfLeasesIsExplained(t *testing.T) {
	for _, c := range []struct {
		setting  settings.OutputLease
		physical bool
		want     string
	}{
		{settings.LeaseAuto, true, "allowed between a and b"},
		{settings.LeaseAuto, false, "with a copy on b wait"},
		{settings.LeaseOn, false, "b may be virtual"},
		{settings.LeaseOff, true, "every reply waits"},
		{settings.LeaseOff, false, "output-lease is off"},
	} {
		p, r := healthy(), &report{}
		p.outputLease, p.b.facts.Physical = c.setting, &c.physical
		found := r.finish(checkOutputLease(p.survey, r))[0]
		assert.Contains(t, found.Text, c.want)
		assert.False(t, needsAttention(found))
	}
}
