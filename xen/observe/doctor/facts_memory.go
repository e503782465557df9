package doctor

import (
	"fmt"
	"strings"
)

// memory is that of dom0, in bytes.
type memory struct {
	Total      int64  `json:"total,omitempty"`
	Available  int64  `json:"available,omitempty"`
	Budget     int64  `json:"budget,omitempty"` // for checkpoints
	BudgetUsed int64  `json:"budgetUsed,omitempty"`
	Error      string `json:"error,omitempty"`
}

func readMemory(system System) memory {
	bytes := map[string]int64{}
	for line := range strings.Lines(attribute(system, "proc/meminfo")) {
		var key string
		var kib int64
		if _, err := fmt.Sscan(line, &key, &kib); err == nil {
			bytes[key] = kib << 10
		}
	}
	available, known := bytes["MemAvailable:"]
	if !known {
		return memory{Error: "/proc/meminfo cannot be read"}
	}
	return memory{Total: bytes["MemTotal:"], Available: available}
}
