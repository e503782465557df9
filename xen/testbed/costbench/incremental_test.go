package costbench

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/disk/repository"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/tools"
)

var backupGiB = flag.Int64("backup-gib", 20, "size of the disk in the rows incremental, which is full of data")

// backupCost is what a backup or a restore has taken. read leaves out what was read back from the destination.
type backupCost struct {
	read, stored float64
	cpu, elapsed time.Duration
}

func (c backupCost) print(row, program string) {
	cells := []string{fmt.Sprintf("%.1f", c.read/mib), fmt.Sprintf("%.2f", c.stored/mib), fmt.Sprintf("%.1f", c.cpu.Seconds()), fmt.Sprintf("%.1f", c.elapsed.Seconds())}
	printRow("incremental/"+row, program, cells)
}

// incrementalPool has the VM db at level ha, whose disk both Holdfast and restic back up.
type incrementalPool struct {
	*sizedPool
	host           *daemontest.Member // runs db
	image          string             // the copy there
	folder, restic string             // their destinations
	random         *rand.ChaCha8
}

// measureIncremental fails unless the backup of a small change reads a tenth of what restic does, and stores no more.
func measureIncremental(b *testing.B) {
	p := &incrementalPool{folder: b.TempDir(), restic: b.TempDir(), random: rand.NewChaCha8([32]byte{})}
	require.NoError(b, os.WriteFile(filepath.Join(p.folder, ".holdfast-here"), nil, 0o600))
	b.Setenv(backupsVariable, p.folder)
	b.Setenv(scrubVariable, slowScrub)
	p.sizedPool = &sizedPool{B: b, Pool: daemontest.StartServers(b), size: *backupGiB * gib}
	p.host, p.image = p.A, p.A.Image("db")
	p.fill()
	p.A.Protect("db", "ha")
	p.await(0)
	p.do(&v1.DoRequest{Order: &v1.DoRequest_AddBackupKey{AddBackupKey: &v1.AddBackupKey{Key: repository.NewKey().Secret()}}})
	p.do(&v1.DoRequest{Order: &v1.DoRequest_SetDestination{SetDestination: &v1.SetDestination{Name: "vault", Folder: p.folder}}})
	p.runRestic("init")

	printRow("", "", []string{"MiB read", "MiB stored", "CPU seconds", "seconds"})
	p.backUp().print("first", "Holdfast")
	p.runRestic("backup", p.image).print("first", "restic")
	p.requireNoChange("no change")
	p.scatter()
	p.compare("scattered writes")

	p.scatter()
	p.A.Kill()
	p.host, p.image = p.Pool.B, filepath.Join(p.Pool.B.Copies("db"), "data")
	p.awaitVM("db", func(vm *v1.VM) bool { return vm.RunsOn == "b" && vm.State == v1.VM_ONE_COPY })
	p.compare("then a failover")
	p.requireNoChange("then no change")

	require.NoError(b, os.Remove(p.A.Image("db"))) // for the space
	target := b.TempDir()
	p.runRestic("restore", "latest", "--target", target).print("restore", "restic")
	require.NoError(b, errors.Join(os.RemoveAll(target), os.RemoveAll(p.restic)))
	p.restore().print("restore", "Holdfast")
	b.ReportMetric(0, "ns/op")
}

// generate makes data that compresses to a half, and has no duplicates.
func (p *incrementalPool) generate(data []byte) []byte {
	for block := range slices.Chunk(data, 4096) {
		_, _ = p.random.Read(block[:len(block)/2]) // it never fails
	}
	return data
}

// fill makes the disk of db.
func (p *incrementalPool) fill() {
	f, err := os.Create(p.image)
	require.NoError(p, err)
	data := make([]byte, mib)
	for at := int64(0); at < p.size && err == nil; at += mib {
		_, err = f.Write(p.generate(data))
	}
	require.NoError(p, errors.Join(err, f.Sync(), f.Close()))
	p.A.Settings = "disk = [ '" + f.Name() + ",raw,xvda,rw' ]\n"
}

// scatter has the guest write 100 MiB for each 20 GiB, in random places.
func (p *incrementalPool) scatter() {
	const block = 64 << 10
	disk, err := daemontest.DialDisk(p.host.Disk("db"))
	require.NoError(p, err)
	defer disk.Close()
	data, places := make([]byte, block), rand.New(p.random)
	for range p.size / gib * 5 * mib / block {
		require.NoError(p, disk.Write(places.Int64N(p.size/block)*block, p.generate(data)))
	}
	require.NoError(p, disk.Flush())
}

func (p *incrementalPool) compare(row string) {
	own, restic := p.backUp(), p.runRestic("backup", p.image)
	own.print(row, "Holdfast")
	restic.print(row, "restic")
	assert.LessOrEqual(p, own.read, restic.read/10, row)
	assert.LessOrEqual(p, own.stored, restic.stored, row)
}

// requireNoChange allows for reads of a thousandth of the disk, which is what its checksums take.
func (p *incrementalPool) requireNoChange(row string) {
	own := p.backUp()
	own.print(row, "Holdfast")
	assert.Less(p, own.read, float64(p.size)/500, row)
	assert.Less(p, own.stored, float64(mib), row)
}

func (p *incrementalPool) backUp() backupCost {
	before := bytesIn(p.B, p.folder)
	c := p.onHost(&v1.DoRequest{Order: &v1.DoRequest_StoreBackup{StoreBackup: &v1.StoreBackup{Vm: "db", Destination: "vault"}}})
	c.stored = bytesIn(p.B, p.folder) - before
	c.read -= c.stored
	return c
}

func (p *incrementalPool) restore() backupCost {
	client := api.ServiceClient(daemontest.Client(p.host.Socket), rpc.NewDestinationsClient)
	list, err := client.List(p.Context(), connect.NewRequest(&v1.ListDestinationsRequest{}))
	require.NoError(p, err)
	restore := &v1.RestoreBackup{Destination: "vault", Backup: list.Msg.Destinations[1].Backups[0].Name, As: &v1.NewVM{Name: "copy"}}
	return p.onHost(&v1.DoRequest{Order: &v1.DoRequest_RestoreBackup{RestoreBackup: restore}})
}

// onHost returns what the VM's host spends on a command.
func (p *incrementalPool) onHost(r *v1.DoRequest) backupCost {
	spent := func() (float64, time.Duration) {
		return procValue(p.B, p.host, "io", "rchar"), time.Duration((&server{pid: p.host.Pid()}).read(p.B)[cpuMicroseconds]) * time.Microsecond
	}
	read, cpu := spent()
	began := time.Now()
	p.doAt(p.host, r)
	readAfter, cpuAfter := spent()
	return backupCost{read: readAfter - read, cpu: cpuAfter - cpu, elapsed: time.Since(began)}
}

// runRestic takes its reads from the shell around it, which inherits the counters.
func (p *incrementalPool) runRestic(args ...string) backupCost {
	cmd := exec.Command("sh", append([]string{"-c", `"$@" >&2 && cat /proc/$$/io`, "sh", tools.Program(p, "restic"), "--quiet", "--no-cache"}, args...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "RESTIC_REPOSITORY="+p.restic, "RESTIC_PASSWORD=bench"), os.Stderr
	before, began := bytesIn(p.B, p.restic), time.Now()
	counters, err := cmd.Output()
	require.NoError(p, err)
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return backupCost{firstNumber(strings.TrimPrefix(string(counters), "rchar:")), bytesIn(p.B, p.restic) - before, cpu, time.Since(began)}
}

func bytesIn(b *testing.B, folder string) (total float64) {
	require.NoError(b, filepath.WalkDir(folder, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			total += float64(info.Size())
		}
		return err
	}))
	return total
}
