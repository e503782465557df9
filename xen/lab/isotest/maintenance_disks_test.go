//go:build browser

package isotest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// insertBlankDisk puts a new disk, which has another serial number, into the empty slot of d.
func (s *server) insertBlankDisk(t *testing.T, d disk) (serial string) {
	serial = "new-" + d.id()
	require.NoError(t, os.WriteFile(s.file(d.id()), nil, 0o600))
	require.NoError(t, os.Truncate(s.file(d.id()), s.diskGiB[d]<<30))
	require.Equal(t, "OK", s.monitor(t, "drive_add 0 "+s.driveOptions(d)))
	s.change(t, "device_add "+strings.Replace(d.options(), "serial="+d.id(), "serial="+serial, 1))
	return serial
}

// useDisk takes a new disk of a host into use, on the host's page.
func (s maintainedSite) useDisk(t *testing.T, host *server, serial, use string) {
	eventually(t, host.name+" has "+serial, func() (bool, any) {
		shown := s.holdfast(t, "host show "+host.name)
		return strings.Contains(shown, serial), shown
	})
	b := host.administer(t, "#/host/"+host.name)
	b.SeeText("main", serial)
	b.Screenshot("installed-disk-for-" + use)
	b.Click("[data-action=use-disks]")
	b.Click("dialog input[name^=disk-]")
	b.completeDialog(map[string]string{"use": use, "confirm": host.name})
}

func (s maintainedSite) awaitToDo(t *testing.T, wanted toDo) {
	t.Helper()
	s.awaitStatus(t, "there is the to-do "+wanted.Code, func(p poolStatus) bool { return p.has(wanted) })
}

// replaceCopiesDisk takes the disk that web was created on, while it runs on that host. db has its second copy there.
func (s maintainedSite) replaceCopiesDisk(t *testing.T) {
	if s.status(t).vm(web).RunsOn != s.a.name {
		s.migrate(t, web, s.a)
		s.awaitHealth(t)
	}
	s.a.unplug(t, copiesDisk)
	s.awaitToDo(t, toDo{Code: copiesDiskFailed, Member: s.a.name})
	s.useDisk(t, s.a, s.a.insertBlankDisk(t, copiesDisk), "copies")
	require.Equal(t, s.a.name, s.awaitHealth(t).vm(web).RunsOn)
}

func (s maintainedSite) replaceHalfOfMirror(t *testing.T) {
	s.a.unplug(t, systemDisk)
	s.awaitToDo(t, toDo{Code: "RAID_DEGRADED", Member: s.a.name})
	s.useDisk(t, s.a, s.a.insertBlankDisk(t, systemDisk), "system")
	s.awaitHealth(t)
}

func (s maintainedSite) bootFromNewHalf(t *testing.T) {
	boot, earlier := s.a.bootID(t), s.status(t).Rollout
	s.a.unplug(t, secondSystemDisk)
	b := s.b.administer(t, "#/host/a")
	b.Click("[data-action=reboot-member]")
	b.confirmDialog("")
	s.awaitRollout(t, earlier)
	require.NotEqual(t, boot, s.a.bootID(t))
}
