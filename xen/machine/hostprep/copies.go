package hostprep

import (
	"fmt"
	"strings"

	"holdfast/xen/machine/storage"
	"holdfast/xen/member"
)

const (
	copiesFolder = member.StateFolder + "/disks"
	// mountedFile makes the daemon refuse to use copiesFolder while nothing is mounted there.
	mountedFile = member.StateFolder + "/copies-mounted"
	// keptMount is for a file system that has the copies in a subdirectory.
	keptMount = "/srv/holdfast-kept"

	mountOptions = "noatime,nofail,x-systemd.before=holdfastd.service,x-systemd.before=holdfast-setup.service"
	mdadmFile    = "/etc/mdadm/mdadm.conf"
)

// MountCopies has the file system for copies mounted at each boot. If it is missing, the host boots and the daemon starts without it.
func (s *System) MountCopies(v storage.Volume) {
	s.MakeFolder(copiesFolder)
	s.WritePrivate(mountedFile, copiesFolder+"\nmount-point\n")
	s.RecordArray(v)
	if v.Folder == "/" {
		s.Append("/etc/fstab", copiesEntry(v))
		return
	}
	s.MakeFolder(keptMount)
	source := strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace(keptMount + v.Folder)
	s.Append("/etc/fstab", fmt.Sprintf("UUID=%s %s %s %s 0 0\n%s %s none bind,%[4]s 0 0\n", v.UUID, keptMount, v.Type, mountOptions, source, copiesFolder))
}

func copiesEntry(v storage.Volume) string {
	return fmt.Sprintf("UUID=%s %s %s %s 0 0\n", v.UUID, copiesFolder, v.Type, mountOptions)
}

// RecordArray adds the array of a volume, if it has one, to mdadm's configuration.
func (s *System) RecordArray(v storage.Volume) {
	if uuid := mdadmUUID(v.Array); uuid != "" && !s.sets(uuid, mdadmFile) {
		s.Append(mdadmFile, "ARRAY UUID="+uuid+"\n")
	}
}

// mdadmUUID returns a UUID as mdadm writes it, or "" if it is none.
func mdadmUUID(uuid string) string {
	digits := strings.ReplaceAll(uuid, "-", "")
	if len(digits) != 32 {
		return ""
	}
	return strings.Join([]string{digits[:8], digits[8:16], digits[16:24], digits[24:]}, ":")
}
