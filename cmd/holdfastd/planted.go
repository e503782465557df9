//go:build planted

package main

import (
	"fmt"
	"os"
	"slices"

	"holdfast/engine/planted"
)

// A daemon that is built with the tag "planted" has the bug that HOLDFAST_PLANTED names, so that a test can see a qualification fail.
func init() {
	name, bugs := os.Getenv("HOLDFAST_PLANTED"), append(planted.InDaemon(), planted.OnXen()...)
	if i := slices.IndexFunc(bugs, func(b planted.Bug) bool { return b.String() == name }); i >= 0 {
		planted.Plant(bugs[i])
	} else if name != "" {
		fmt.Fprintf(os.Stderr, "HOLDFAST_PLANTED=%s: the bugs are %v\n", name, bugs)
		os.Exit(2)
	}
}
