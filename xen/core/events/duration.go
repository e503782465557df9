package events

import (
	"fmt"
	"time"
)

// Duration words a length of time as precisely as a person needs it: "40 s", "31 min", "2 h 5 min", "3 days".
func Duration(d time.Duration) string {
	switch minutes := int(d.Round(time.Minute) / time.Minute); {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(d, 0).Round(time.Second)/time.Second)
	case minutes < 60:
		return fmt.Sprintf("%d min", minutes)
	case minutes >= 48*60:
		return fmt.Sprintf("%d days", minutes/(24*60))
	case minutes%60 == 0:
		return fmt.Sprintf("%d h", minutes/60)
	default:
		return fmt.Sprintf("%d h %d min", minutes/60, minutes%60)
	}
}
