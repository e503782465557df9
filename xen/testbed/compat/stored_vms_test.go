package compat

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// Since e5de4e84, a stored pool also has these VMs:
//
//	scratch    runs at level none
//	print      runs at level restart, and has a backup schedule with one backup
//	erp        runs on shared storage
//	imported   was imported at level ft, and stopped
//	created    was created, had one disk added and one removed, and was stopped
//	moved      has left its device on a for b and c, was grown and stopped, and is kept apart from db
//	outdated   was forgotten while its device on b was stale

// storeMoreVMs adds them while all members are up. outdated is left running on a.
func (p *pool) storeMoreVMs() {
	for _, m := range p.members() {
		require.NoError(p.t, os.Mkdir(filepath.Join(m.state, backupFolder), 0o700))
	}
	p.a.protect("scratch", "none", 1)
	p.a.protect("print", "restart", 1)
	p.a.protect("moved", "ha", 1)
	p.a.importVM("imported", "ft")
	p.b.succeeds("protect outdated ha --boot --second a --from " + p.b.saveConfig("outdated", p.b.configure("outdated", 1)))
	shared := p.a.saveConfig("erp", "name = 'erp'\ntype = 'pvh'\nmemory = 1\ndisk = [ '/dev/san/erp,raw,xvda,rw' ]\n")
	for _, command := range []string{
		"protect erp restart --shared --boot --second b --confirm erp --from " + shared,
		"create created --disk 1M --disk 1M --memory 128M --second b",
		"config created --remove-disk xvdb --add-disk xvdc=1M --confirm created", "stop created", "start created",
		"migrate outdated", "migrate moved", "move-copy moved --from a --to c",
	} {
		p.a.succeeds(command + " --when-ready")
	}
	p.awaitRedundant(11)
	p.b.succeeds("grow moved xvda 2M --when-ready")
	p.b.write("moved.disk", 0, diskBlocks)
	for _, disk := range []string{"scratch.disk", "print.disk", "created.disk", "created.disk-xvdc"} {
		p.a.write(disk, 0, diskBlocks)
	}
	p.awaitRedundant(11)
	for _, vm := range []string{"created", "moved"} { // a start copies the extents that the run before it wrote last
		p.a.succeeds("stop " + vm + " --when-ready")
		p.a.succeeds("start " + vm + " --when-ready")
		p.awaitRedundant(11)
	}
	for _, command := range []string{
		"stop imported", "stop created", "stop moved", "apart db moved", "set mail checkpoint-method=cooperative",
		"set print backup-to=" + backupFolder + " backup-keep=3 shutdown-timeout=90s", "set created start-order=2", "set clinic repair=always",
	} {
		p.a.succeeds(command + " --when-ready")
	}
	p.a.await("a backup", func(s *v1.StatusResponse) bool { return findVM(s, "print").GetBackups().GetLast() != nil })
	p.awaitRedundant(11)
}

// saveConfig writes a guest's configuration into the state folder, and returns its path.
func (m *process) saveConfig(name, config string) string {
	m.writeFile(name+".cfg", []byte(config))
	return filepath.Join(m.state, name+".cfg")
}

// importVM imports a disk with the first diskBlocks writes. The command line cannot do that here, because its workDir is another one.
func (m *process) importVM(name, level string) {
	vm := &v1.Import{Vm: name, Level: level, Second: "b", Config: "type = 'pvh'\nmemory = 1\n", Disks: []*v1.ImportDisk{{Name: "xvda", Bytes: diskBytes}}}
	submit := func() *v1.DoResponse {
		answer, err := api.Dial(m.socket()).Do(m.t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_ImportVm{ImportVm: vm}}))
		require.NoError(m.t, err)
		require.NotEqual(m.t, v1.DoResponse_REFUSED, answer.Msg.State, answer.Msg.Text)
		return answer.Msg
	}
	staged := submit().Staged
	require.NoError(m.t, os.WriteFile(strings.Replace(staged.Files[0], workDir, m.state, 1), filledImage(name+".disk"), 0o600))
	vm.Folder = staged.Folder
	require.Equal(m.t, v1.DoResponse_DONE, submit().State)
}

// moreVMs are the levels and the mirrored disks of those that the pool still has.
var moreVMs = map[string][]string{
	"scratch": {"none", "xvda"}, "print": {"restart", "xvda"}, "erp": {"restart", "xvda"},
	"imported": {"ft", "xvda"}, "created": {"ha", "xvda", "xvdc"}, "moved": {"ha", "xvda"},
}

// requireMoreVMs checks their data and their settings, and starts those that are off.
func (p *pool) requireMoreVMs() {
	t := p.t
	for _, vm := range []string{"imported", "created", "moved"} {
		p.a.succeeds("start " + vm + " --when-ready")
	}
	for _, disk := range []string{"scratch.disk", "print.disk", "imported.disk", "created.disk", "created.disk-xvdc"} {
		p.a.verify(disk, diskBlocks, diskBlocks)
	}
	p.b.verify("moved.disk", diskBlocks, diskBlocks)
	p.a.awaitVMs(v1.VM_REDUNDANT, "erp", "print", "created")
	require.Contains(t, p.a.succeeds("status erp"), "shared")
	require.Equal(t, "cooperative", findVM(p.a.status(), "mail").CheckpointMethod)
	require.NotNil(t, findVM(p.a.status(), "print").GetBackups().GetLast())
	policies := p.a.succeeds("policies")
	for _, policy := range []string{`(?s)apart.*db\W+moved`, `backup-keep\W+3`, `shutdown-timeout\W+(90s|1m30s)`, `start-order\W+2`, `repair\W+always`} {
		require.Regexp(t, policy, policies)
	}

	former, err := os.ReadFile(filepath.Join(p.a.state, "moved-xvda.img"))
	require.NoError(t, err)
	require.Equal(t, make([]byte, diskBytes), former, "a former device was written")
	removed, err := filepath.Glob(filepath.Join(p.b.state, "disks", "created.removed", "xvdb*"))
	require.NoError(t, err)
	require.Len(t, removed, 1)
	refusal, err := p.b.holdfast("protect outdated ha --boot --second a --from " + filepath.Join(p.b.state, "outdated.cfg"))
	require.Error(t, err)
	require.Contains(t, refusal, "was out of date when outdated was forgotten")
}

// requireNothingCopied checks that the second copies of the VMs that were off have not been written since the pool was stored.
// Every start has a resync, but theirs must have found nothing to copy.
func (p *pool) requireNothingCopied() {
	for _, name := range []string{"b/disks/imported/data", "b/disks/created/data", "b/disks/created/data-xvdc", "c/disks/moved/data"} {
		info, err := os.Stat(filepath.Join(p.folder, name))
		require.NoError(p.t, err)
		require.WithinDuration(p.t, p.storedTimes[name], info.ModTime(), time.Second, "%s was written", name)
	}
}

// restoreStoredBackup restores the release's backup of print over newer data.
func (p *pool) restoreStoredBackup() {
	// Depending on the date, the schedule makes another backup. That one must neither be restored nor get in the way.
	p.a.await("no backup to be due", func(s *v1.StatusResponse) bool { return findVM(s, "print").GetBackups().GetNext() != nil })
	var backups []string
	for name := range p.storedTimes {
		if strings.HasPrefix(name, "a/"+backupFolder+"/print-") {
			backups = append(backups, filepath.Join(p.folder, name))
		}
	}
	require.Len(p.t, backups, 1)
	p.a.write("print.disk", diskBlocks, storedWrites)
	p.a.succeeds("stop print --when-ready")
	p.a.succeeds("restore print " + backups[0] + " --confirm print")
	p.a.verify("print.disk", diskBlocks, diskBlocks)
}
