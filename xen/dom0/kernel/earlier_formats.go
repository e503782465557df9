package kernel

import "strings"

// belowAmong returns holdfast:db, or holdfast.xvdb:db of a disk db/xvdb. LVM's names have no colon, and 59-holdfast.rules knows these.
// A guest that an earlier version took in has a dash there, as the volume db of a group holdfast has. Only the volume has a UUID.
func belowAmong(name string, anonymous func(mapped string) bool) string {
	prefix := "holdfast"
	guest, disk, several := strings.Cut(name, "/")
	if several {
		prefix += "." + disk
	}
	if earlier := prefix + "-" + guest; anonymous(earlier) {
		return earlier
	}
	return prefix + ":" + guest
}
