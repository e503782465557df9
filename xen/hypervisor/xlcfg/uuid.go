package xlcfg

import "strings"

// SameUUID reports whether two configurations are those of one VM. One that cannot be parsed is of no VM.
func SameUUID(a, b string) bool {
	first, errFirst := Parse(a)
	second, errSecond := Parse(b)
	return errFirst == nil && errSecond == nil && strings.EqualFold(first.Text("uuid"), second.Text("uuid"))
}
