package operate

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/convert"
	"holdfast/xen/convert/exporttest"
	"holdfast/xen/testbed/daemontest"
)

func saveXVA(t testing.TB, members ...exporttest.Member) string {
	path := filepath.Join(t.TempDir(), "vm.xva")
	require.NoError(t, os.WriteFile(path, exporttest.Tar(t, members...), 0o600))
	return path
}

// importedFiles returns the names of all that imports have left on a host.
func importedFiles(t *testing.T, m *daemontest.Member) (names []string) {
	folders, _ := filepath.Glob(m.Copies(".imported/*"))
	for _, folder := range folders {
		files, err := os.ReadDir(folder)
		require.NoError(t, err)
		names = append(names, "folder")
		for _, f := range files {
			names = append(names, f.Name())
		}
	}
	return names
}

func requireFile(t *testing.T, path string, want []byte) {
	t.Helper()
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got), "%s differs", path)
}

func TestImportOfAnOutdatedDiskNeedsForce(t *testing.T) {
	folder, p := t.TempDir(), daemontest.Start(t)
	exporttest.Run(t, folder, "qemu-img", "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", "erp.vmdk", "1M")
	exporttest.Run(t, folder, "qemu-img", "create", "-f", "vmdk", "-b", "erp.vmdk", "-F", "vmdk", "erp-000001.vmdk")
	args := []string{"import", folder + "/erp-flat.vmdk", "--name", "erp", "--memory", "64M", "--level", "none", "--when-ready"}
	require.Contains(t, isRefused(t, p.A, args...), "add --force")
	require.Empty(t, importedFiles(t, p.A))
	require.Contains(t, succeeds(t, p.A, append(args, "--force", "--dry-run")...), "Would import erp")
}

func TestImportPutsNoOtherNetworkOnTheDefaultBridge(t *testing.T) {
	apply := func(network string, flags importFlags) error {
		return flags.apply(&convert.VM{Name: "db", MemoryMiB: 1, NICs: []convert.NIC{{Network: network}}})
	}
	require.ErrorContains(t, apply("DMZ", importFlags{}), "name a bridge or a VLAN")
	require.NoError(t, apply("DMZ", importFlags{vlans: []uint{30}}))
	require.NoError(t, apply("DMZ", importFlags{bridges: bridgeList{"xenbr0"}}))
	require.NoError(t, apply("VM Network", importFlags{}))
}

func TestImportJoinsNetworksOnlyOnRequest(t *testing.T) {
	apply := func(flags importFlags) error {
		return flags.apply(&convert.VM{Name: "db", MemoryMiB: 1, NICs: []convert.NIC{{Network: "VM Network"}, {Network: "DMZ"}}})
	}
	require.ErrorContains(t, apply(importFlags{bridges: bridgeList{"br0"}}), "would become one")
	require.ErrorContains(t, apply(importFlags{vlans: []uint{0, 0}}), "would become one")
	require.NoError(t, apply(importFlags{bridges: bridgeList{"br0"}, vlans: []uint{0, 30}}))
	require.NoError(t, apply(importFlags{bridges: bridgeList{"br0", "br0"}}))
}

func TestImport(t *testing.T) { daemontest.Virtual(t, testImport) }

func testImport(t *testing.T) {
	p := daemontest.Start(t)
	system, data := exporttest.Disk(".x"), bytes.Repeat([]byte{7}, 4096)
	xva := saveXVA(t, exporttest.XVA(system, data)...)

	out, _, code := holdfast(t, p.A.Socket, "import", xva, "--dry-run", "--bridge", "br7", "--memory", "8M", "--set", "on_crash=preserve")
	require.Zero(t, code)
	for _, line := range []string{`name = "Mail-old"`, "memory = 8\n", "vcpus = 2\n", "mac=" + exporttest.MAC + ",bridge=br7", `on_crash = "preserve"`, "vdev=xvdb"} {
		require.Contains(t, out, line)
	}
	require.NoDirExists(t, p.A.Copies(".imported"))

	out, _, code = holdfast(t, p.A.Socket, "import", xva, "--name", "mail")
	require.Zero(t, code)
	require.Contains(t, out, "mail is redundant at level ha")
	requireFile(t, p.B.Copies("mail/data"), system)
	requireFile(t, p.B.Copies("mail/data-xvdb"), data)
	kept := []string{"folder", "xvda.raw", "xvdb.raw"}
	require.Equal(t, kept, importedFiles(t, p.A))

	damaged := exporttest.XVA(system)
	damaged[len(damaged)-1].Content = []byte("0000000000000000")
	require.NoError(t, p.A.Host.Start("other"))
	for _, c := range []struct {
		at         *daemontest.Member
		file, args string
		code       int
		want       string
	}{
		{p.A, xva, "--name mail --mac new", exitRefused, "The name mail is already in use"},
		{p.A, xva, "--name b --mac new", exitRefused, "The name b is already in use"},
		{p.A, xva, "--name other --mac new", exitRefused, "already running on a"},
		{p.B, xva, "", exitRefused, "The MAC address " + exporttest.MAC + " is already in use by mail"},
		{p.A, xva, "--mac new --name ../x", exitRefused, "not valid as a file name"},
		{p.A, xva, "--mac new --memory 1T", exitRefused, "memory"},
		{p.A, xva, "--mac new --second x", exitRefused, "no host x"},
		{p.A, xva, "--mac new --level ft --type pv", exitRefused, "is a PV guest"},
		{p.W, xva, "", exitRefused, "is the witness"},
		{p.A, saveXVA(t, exporttest.Metadata([]int{1 << 49}, nil)), "--mac new", exitRefused, "iB free for disks"},
		{p.A, saveXVA(t, damaged...), "--mac new", exitRefused, "Refused, nothing was changed: "},
		{p.A, xva, "--mac new,new", exitUsage, "the number of NICs is 1"},
		{p.A, xva, "--bridge a,script=x", exitUsage, "not the name of a bridge"},
		{p.A, xva, "--level fft", exitUsage, `no level "fft"`},
	} {
		_, said, code := holdfast(t, c.at.Socket, slices.Concat([]string{"import", c.file}, strings.Fields(c.args))...)
		require.Equal(t, c.code, code, c.args)
		require.Contains(t, said, c.want)
		require.Equal(t, kept, importedFiles(t, p.A))
	}
	require.Len(t, p.A.Status().Vms, 1)

	// The disks of a VM outlast it.
	for _, args := range [][]string{{"stop", "mail"}, {"forget", "mail", "--confirm", "mail", "--when-ready"}} {
		_, _, code = holdfast(t, p.A.Socket, args...)
		require.Zero(t, code)
	}
	p.A.Stop()
	p.A.Start()
	time.Sleep(15 * time.Second)
	require.Equal(t, kept, importedFiles(t, p.A))
}

// importHalf begins to import from a pipe, and returns when the command waits for the last chunk. finish sends that, unless ctx has ended.
func importHalf(ctx context.Context, t *testing.T, m *daemontest.Member, disk []byte) (finish func() (stderr string, code int)) {
	r, w := io.Pipe()
	var said bytes.Buffer
	cmd := importCommand(Terminal{In: r, Out: io.Discard, Err: &said, Now: time.Now, Dial: daemontest.Client})
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs([]string{"-", "--socket", m.Socket, "--name", "mail"})
	ended := make(chan error, 1)
	go func() { ended <- cmd.ExecuteContext(ctx) }()
	archive := exporttest.Tar(t, exporttest.XVA(disk)...)
	half := len(archive) - 1<<19
	_, err := w.Write(archive[:half])
	require.NoError(t, err)
	return func() (string, int) {
		defer w.Close()
		if ctx.Err() == nil {
			_, err := w.Write(archive[half:])
			require.NoError(t, err)
			require.NoError(t, w.Close())
		}
		if err := <-ended; err != nil {
			require.IsType(t, &Exit{}, err)
			return said.String() + err.Error(), err.(*Exit).Code
		}
		return said.String(), 0
	}
}

func TestImportInterrupted(t *testing.T) { daemontest.Virtual(t, testImportInterrupted) }

func testImportInterrupted(t *testing.T) {
	p, disk := daemontest.Start(t), exporttest.Disk("xx")
	ctx, ctrlC := context.WithCancel(t.Context())
	finish := importHalf(ctx, t, p.A, disk)
	_, said, code := holdfast(t, p.A.Socket, "import", saveXVA(t, exporttest.XVA(disk)...), "--name", "mail")
	require.Equal(t, exitRefused, code)
	require.Contains(t, said, "Another import of mail is in progress")
	ctrlC()
	said, code = finish()
	require.Equal(t, exitInterrupted, code)
	require.Contains(t, said, "mail was not created")
	require.Empty(t, importedFiles(t, p.A))
	out, _, _ := holdfast(t, p.A.Socket, "events")
	require.Contains(t, out, "The import of mail was not completed")

	// A daemon that restarts leaves the files to the command, and one that is down is waited for.
	finish = importHalf(t.Context(), t, p.A, disk)
	p.A.Stop()
	p.A.Start()
	time.Sleep(15 * time.Second)
	p.A.Stop()
	restarted := make(chan struct{})
	time.AfterFunc(5*time.Second, func() { p.A.Start(); close(restarted) })
	said, code = finish()
	<-restarted
	require.Zero(t, code, said)
	require.Contains(t, said, "Waiting for the daemon")
	requireFile(t, p.B.Copies("mail/data"), disk)
}

func TestImportAbandoned(t *testing.T) { daemontest.Virtual(t, testImportAbandoned) }

// The caller is killed after its first operation, and the daemon at each point of the second one.
func testImportAbandoned(t *testing.T) {
	p := daemontest.Start(t)
	do := func(name, folder string) *v1.DoResponse {
		vm := &v1.Import{Vm: name, Level: "ha", Config: "memory = 1", Disks: []*v1.ImportDisk{{Name: "xvda", Bytes: 1 << 20}}, Folder: folder}
		answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_ImportVm{ImportVm: vm}}))
		require.NoError(t, err)
		return answer.Msg
	}
	written, submitted, added := do("written", "").Staged.Folder, do("submitted", "").Staged.Folder, do("added", "").Staged.Folder
	require.Equal(t, v1.DoResponse_DONE, do("added", added).State)
	require.Contains(t, do("submitted", written).Text, "no unfinished import of submitted")
	p.A.Stop()
	require.NoError(t, os.Rename(filepath.Join(submitted, "writing"), filepath.Join(submitted, "submitted")))
	require.NoError(t, os.WriteFile(filepath.Join(added, "submitted"), nil, 0o600))

	p.B.Stop()
	p.W.Stop()
	p.A.Start()
	time.Sleep(35 * time.Second)
	synctest.Wait()
	require.NoDirExists(t, written)
	require.DirExists(t, submitted, "without quorum, the pool may yet turn out to have the VM")

	p.B.Start()
	time.Sleep(25 * time.Second)
	require.Equal(t, []string{"folder", "xvda.raw"}, importedFiles(t, p.A))
	require.DirExists(t, added)
}
