// Package version says what a program was built from.
package version

import "runtime/debug"

// number is set by "make package".
var number string

// Number is that of the package, or the version that Go recorded.
func Number() string {
	if info, known := debug.ReadBuildInfo(); number == "" && known {
		return info.Main.Version
	}
	return number
}
