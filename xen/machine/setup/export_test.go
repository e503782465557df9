package setup

import (
	"maps"
	"slices"
)

// Routes returns the paths of all calls of the two servers.
func Routes() (page, sponsor []string) {
	s := &service{Config: Config{System: debian{}}}
	return slices.Sorted(maps.Keys(s.newPage().Calls)), slices.Sorted(maps.Keys(s.newSponsor().Calls))
}
