package ftbench

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/qmp"
	"holdfast/xen/hypervisor/state"
)

const qemuProgram = "qemu-system-x86_64"

// measureMultifd migrates incompressible memory once between two QEMUs on loopback, with TLS and QEMU's default of two channels.
// The machines have no processor and no devices, and their memory is resident beforehand.
func measureMultifd(t testing.TB, pages int, _ time.Duration) reference {
	if _, err := exec.LookPath(qemuProgram); err != nil {
		fmt.Printf("%s is skipped: %s is not installed (make lab-deps installs it)\n", referenceName(multifd, pages), qemuProgram)
		t.SkipNow()
	}
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	credentials := writeCredentials(t)
	source := startQEMU(ctx, t, pages, "-object", credentials+",endpoint=client")
	target := startQEMU(ctx, t, pages, "-object", credentials+",endpoint=server,verify-peer=off", "-incoming", "defer")
	randomize(source.memory, rand.NewPCG(0, 0))

	var incoming struct {
		Addresses []struct{ Port string } `json:"socket-address"`
	}
	require.NoError(t, target.Do(ctx, "migrate-incoming", object{"uri": "tcp:127.0.0.1:0"}, nil))
	require.NoError(t, target.Do(ctx, "query-migrate", nil, &incoming))
	require.NotEmpty(t, incoming.Addresses)

	cpu, began := cpuOf(t, source.pid, target.pid), time.Now()
	require.NoError(t, source.Do(ctx, "migrate", object{"uri": "tcp:127.0.0.1:" + incoming.Addresses[0].Port}, nil))
	source.awaitMigration(ctx, t)
	target.awaitMigration(ctx, t)
	r := reference{elapsed: time.Since(began), cpu: cpuOf(t, source.pid, target.pid) - cpu}
	require.Equal(t, checksum(source.memory), checksum(target.memory), "the migrated memory differs")
	return r
}

// object is a JSON object.
type object = map[string]any

// writeCredentials writes certificates where QEMU expects them, and returns the object that refers to them.
func writeCredentials(t testing.TB) string {
	folder := shortTempDir(t)
	write := func(name, kind string, der []byte) {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	ca, leaf, key := newCertificates(t)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	write("ca-cert.pem", "CERTIFICATE", ca.Raw)
	write("server-cert.pem", "CERTIFICATE", leaf.Raw)
	write("server-key.pem", "PRIVATE KEY", der)
	return "tls-creds-x509,id=tls,dir=" + folder
}

// qemu is one end of a migration.
type qemu struct {
	*qmp.Client
	pid    int
	memory ram // shared with it
}

func startQEMU(ctx context.Context, t testing.TB, pages int, arguments ...string) *qemu {
	size := pages * state.PageBytes
	fd, err := unix.MemfdCreate("ram", unix.MFD_CLOEXEC)
	require.NoError(t, err)
	file := os.NewFile(uintptr(fd), "ram")
	defer file.Close()
	require.NoError(t, file.Truncate(int64(size)))
	q := &qemu{}
	q.memory, err = unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	require.NoError(t, err)
	t.Cleanup(func() { _ = unix.Munmap(q.memory) })

	socket := filepath.Join(shortTempDir(t), "qmp")
	command := exec.Command(qemuProgram, append(arguments,
		"-nodefaults", "-no-user-config", "-display", "none", "-machine", "none,memory-backend=ram", "-m", fmt.Sprint(size, "B"),
		"-object", fmt.Sprintf("memory-backend-file,id=ram,size=%d,mem-path=/proc/self/fd/3,share=on,prealloc=on", size),
		"-qmp", "unix:"+socket+",server=on,wait=off")...)
	command.ExtraFiles, command.SysProcAttr = []*os.File{file}, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	startCommand(t, command)
	q.pid = command.Process.Pid
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if q.Client, err = qmp.Dial(ctx, socket); err == nil {
			break
		}
		require.True(t, time.Now().Before(end), "QEMU did not start: %v", err)
	}
	t.Cleanup(func() { _ = q.Close() })

	capabilities := []object{{"capability": "multifd", "state": true}, {"capability": "events", "state": true}}
	require.NoError(t, q.Do(ctx, "migrate-set-capabilities", object{"capabilities": capabilities}, nil))
	require.NoError(t, q.Do(ctx, "migrate-set-parameters", object{"tls-creds": "tls", "max-bandwidth": int64(1) << 40}, nil))
	return q
}

func (q *qemu) awaitMigration(ctx context.Context, t testing.TB) {
	for {
		select {
		case <-ctx.Done():
			require.FailNow(t, "the migration did not end")
		case event, open := <-q.Events():
			require.True(t, open, "QEMU has ended")
			if event.Name != "MIGRATION" {
				continue
			}
			var data struct{ Status string }
			require.NoError(t, json.Unmarshal(event.Data, &data))
			require.NotEqual(t, "failed", data.Status, "the status of the migration")
			if data.Status == "completed" {
				return
			}
		}
	}
}
