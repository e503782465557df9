package drives

import (
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/hostprep"
)

func (h *host) disk(path string) *v1.PhysicalDisk {
	disks := h.describe().Disks
	return disks[slices.IndexFunc(disks, func(d *v1.PhysicalDisk) bool { return d.Name == filepath.Base(path) })]
}

func TestDescribeArrays(t *testing.T) {
	h, a, b := mirrored(t)
	h.smart = func(string) string { return `{"smart_status":{"passed":true}}` }
	h.setMember("md3", b+"p3", "faulty,write_error", "none")
	h.set("md2", files{"sync_action": "check", "sync_completed": "1 / 4"})
	h.set("md3", files{"degraded": "1"})
	h.set("md4", files{"sync_action": "resync", "sync_completed": "1 / 4"})
	h.set("md9", files{"array_state": "inactive"})
	assert.Equal(t, []string{"system", "copies"}, h.disk(a).Uses)
	assert.Equal(t, v1.PhysicalDisk_GOOD, h.disk(a).Health)
	assert.Equal(t, "the array md3 has marked it as faulty", h.disk(b).Finding)

	arrays := h.describe().Arrays
	require.Len(t, arrays, 3)
	assert.Nil(t, arrays[0].RebuiltPercent)
	assert.EqualExportedValues(t, &v1.RAIDArray{Name: "md3", Use: "system", Level: "raid1", Disks: []string{filepath.Base(a)}, Degraded: true}, arrays[1])
	assert.Equal(t, "copies", arrays[2].Use)
	assert.EqualValues(t, 25, arrays[2].GetRebuiltPercent())
}

func TestDescribeDoesNotWaitForADeadDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := make(chan struct{})
		defer close(hangs)
		run := func(_, name string, args ...string) (string, error) {
			if name == "lsblk" {
				return `{"blockdevices":[{"kname":"sda","path":"/dev/sda","type":"disk","size":1},{"kname":"sdb","path":"/dev/sdb","type":"disk","size":1},
					{"kname":"nbd0","type":"disk","size":1},{"kname":"sr0","type":"rom","size":1},{"kname":"sdc","type":"disk"}]}`, nil
			}
			if slices.Contains(args, "/dev/sda") {
				<-hangs
			}
			return `{"smart_status":{"passed":false}}`, nil
		}
		m := &v1.Machine{}
		require.NoError(t, Describe(&hostprep.System{Root: t.TempDir(), Run: run}, m))
		require.Len(t, m.Disks, 2)
		assert.Zero(t, m.Disks[0].Health)
		assert.Equal(t, v1.PhysicalDisk_FAILING, m.Disks[1].Health)
	})
}

func TestSMARTReports(t *testing.T) {
	passed := func(fields string) string { return `{"smart_status":{"passed":true},` + fields + `}` }
	ata := func(fields string) string { return passed(`"ata_smart_attributes":{"table":[{` + fields + `}]}`) }
	good := health{verdict: v1.PhysicalDisk_GOOD}
	for output, want := range map[string]health{
		"":                               {},
		`{"smartctl":{"exit_status":2}}`: {},
		ata(`"name":"Current_Pending_Sector","raw":{"value":0}`):              good,
		ata(`"name":"Airflow_Temperature_Cel","when_failed":"past"`):          good,
		ata(`"name":"Current_Pending_Sector","raw":{"value":8}`):              failing("its count of unreadable sectors is 8"),
		ata(`"name":"Offline_Uncorrectable","raw":{"value":1}`):               failing("its count of uncorrectable sectors is 1"),
		ata(`"name":"SSD_Life_Left","when_failed":"now"`):                     failing("its SMART attribute SSD_Life_Left has reached its threshold"),
		passed(`"nvme_smart_health_information_log":{"percentage_used":99}`):  good,
		passed(`"nvme_smart_health_information_log":{"percentage_used":100}`): failing("it is worn out"),
		passed(`"nvme_smart_health_information_log":{"critical_warning":4}`):  failing("it reports the critical warning 0x04"),
	} {
		assert.Equal(t, want, judge(output), output)
	}
}

func TestSMARTReportsOfSSDs(t *testing.T) {
	good, worn := health{verdict: v1.PhysicalDisk_GOOD}, failing("it is worn out")
	for attribute, want := range map[string]health{
		`"id":197,"name":"Pending_Sector_Count","raw":{"value":40}`:   failing("its count of unreadable sectors is 40"),
		`"id":197,"name":"Current_Pending_ECC_Cnt","raw":{"value":1}`: good,
		`"id":198,"name":"Uncor_Read_Error_Ct","raw":{"value":2}`:     failing("its count of uncorrectable sectors is 2"),
		`"id":233,"name":"Media_Wearout_Indicator","value":2`:         good,
		`"id":233,"name":"Media_Wearout_Indicator","value":1`:         worn,
		`"id":233,"name":"Media_Wearout_Indicator","value":0`:         good,
		`"id":230,"name":"Media_Wearout_Indicator","value":1`:         good,
		`"id":177,"name":"Wear_Leveling_Count","value":1`:             worn,
		`"id":202,"name":"Percent_Lifetime_Remain","value":0`:         worn,
		`"id":202,"name":"Percent_Lifetime_Remain"`:                   good,
	} {
		output := `{"smart_support":{"available":true,"enabled":true},"smart_status":{"passed":true},` +
			`"ata_smart_attributes":{"table":[{` + attribute + `}]}}`
		assert.Equal(t, want, judge(output), attribute)
	}
}

// The volumes of RAID controllers pass, whatever their disks do. smartctl tells of their SMART support only if it is asked.
func TestNoVerdictWithoutSMART(t *testing.T) {
	for _, support := range []string{`{"available":false}`, `{"available":true,"enabled":false}`} {
		run := func(_, name string, args ...string) (string, error) {
			switch {
			case name == "lsblk":
				return `{"blockdevices":[{"kname":"sda","path":"/dev/sda","type":"disk","size":1}]}`, nil
			case slices.Contains(args, "--info"):
				return `{"smart_status":{"passed":true},"smart_support":` + support + `}`, nil
			}
			return `{"smart_status":{"passed":true}}`, nil
		}
		m := &v1.Machine{}
		require.NoError(t, Describe(&hostprep.System{Root: t.TempDir(), Run: run}, m))
		require.Len(t, m.Disks, 1)
		assert.Zero(t, m.Disks[0].Health, support)
	}
}
