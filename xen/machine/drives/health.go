package drives

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

// smartTimeout is how long a disk may take to report its health.
const smartTimeout = 5 * time.Second

type health struct {
	verdict v1.PhysicalDisk_Health
	finding string
}

func failing(format string, args ...any) health {
	return health{v1.PhysicalDisk_FAILING, fmt.Sprintf(format, args...)}
}

// checkHealth asks all drives at once. It does not wait for smartctl to end, because no signal ends a request to a dead disk.
func (m *machine) checkHealth() []health {
	ctx, cancel := context.WithTimeout(context.Background(), smartTimeout)
	defer cancel()
	answers := make([]chan health, len(m.drives))
	for i, d := range m.drives {
		answers[i] = make(chan health, 1)
		if a := m.faultyIn(d); a != nil {
			answers[i] <- failing("the array %s has marked it as faulty", a.name)
			continue
		}
		if m.attribute(d.Name, "device/state") == "offline" {
			answers[i] <- failing("the kernel has taken it offline")
			continue
		}
		limit := fmt.Sprint(smartTimeout.Seconds())
		go func() {
			// Its exit code is not 0 for a failing disk either, so only the output counts.
			// Without --info it does not ask whether a SCSI device has SMART, and reports that one without has passed.
			output, _ := m.Run("", "timeout", "--signal=KILL", limit,
				"smartctl", "--json", "--nocheck=standby", "--info", "--health", "--attributes", d.Path)
			answers[i] <- judge(output)
		}()
	}
	results := make([]health, len(answers))
	for i, answer := range answers {
		select {
		case results[i] = <-answer:
		case <-ctx.Done():
			if len(answer) > 0 {
				results[i] = <-answer
			}
		}
	}
	return results
}

// smartReport has some fields of smartctl's output.
type smartReport struct {
	Support *struct{ Enabled bool } `json:"smart_support"`
	Status  *struct{ Passed bool }  `json:"smart_status"`
	ATA     struct {
		Table []ataAttribute
	} `json:"ata_smart_attributes"`
	NVMe struct {
		CriticalWarning int `json:"critical_warning"`
		PercentageUsed  int `json:"percentage_used"`
	} `json:"nvme_smart_health_information_log"`
	SCSIPercentageUsed int `json:"scsi_percentage_used_endurance_indicator"`
	Endurance          struct {
		PercentageUsed int `json:"current_percent"`
	} `json:"endurance_used"` // since smartctl 7.5
}

// ataAttribute is a SMART attribute. Vendors give the numbers different meanings, so it is known by its name in smartctl's drivedb.h.
type ataAttribute struct {
	ID         int
	Name       string
	Normalized *int   `json:"value"`
	WhenFailed string `json:"when_failed"`
	Raw        struct{ Value uint64 }
}

var (
	// pendingSectors lacks Current_Pending_ECC_Cnt, which comes and goes on Crucial's healthy drives.
	pendingSectors       = []string{"Current_Pending_Sector", "Pending_Sector_Count"}
	uncorrectableSectors = []string{"Offline_Uncorrectable", "Uncor_Read_Error_Ct"}
)

// wornOut reports whether the attribute says that an SSD has used its rated endurance. Most such attributes have no threshold.
func (a ataAttribute) wornOut() bool {
	const countsUp = 230 // Western Digital's Media_Wearout_Indicator
	if a.Normalized == nil || a.ID == countsUp {
		return false
	}
	switch a.Name {
	case "Media_Wearout_Indicator", "Wear_Leveling_Count", "SSD_Life_Left":
		// These count from 100 down to 1. smartctl also gives the names to drives that it does not know, on which 0 means unused.
		return *a.Normalized == 1
	case "Percent_Lifetime_Remain":
		return *a.Normalized <= 1
	}
	return false
}

// judge returns no verdict for a disk that sleeps or has no SMART, or if smartctl is not installed.
func judge(output string) health {
	var r smartReport
	if json.Unmarshal([]byte(output), &r) != nil {
		return health{}
	}
	for _, attribute := range r.ATA.Table {
		switch {
		case slices.Contains(pendingSectors, attribute.Name) && attribute.Raw.Value > 0:
			return failing("its count of unreadable sectors is %d", attribute.Raw.Value)
		case slices.Contains(uncorrectableSectors, attribute.Name) && attribute.Raw.Value > 0:
			return failing("its count of uncorrectable sectors is %d", attribute.Raw.Value)
		case attribute.WhenFailed == "now":
			return failing("its SMART attribute %s has reached its threshold", attribute.Name)
		}
	}
	switch {
	case max(r.NVMe.PercentageUsed, r.SCSIPercentageUsed, r.Endurance.PercentageUsed) >= 100,
		slices.ContainsFunc(r.ATA.Table, ataAttribute.wornOut):
		return failing("it is worn out")
	case r.NVMe.CriticalWarning != 0:
		return failing("it reports the critical warning %#02x", r.NVMe.CriticalWarning)
	case r.Status == nil:
		return health{}
	case !r.Status.Passed:
		return failing("its SMART status is failed")
	case r.Support != nil && !r.Support.Enabled: // such as the volume of a RAID controller
		return health{}
	}
	return health{verdict: v1.PhysicalDisk_GOOD}
}
