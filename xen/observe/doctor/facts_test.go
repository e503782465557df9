package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
)

// fixture is a machine. Its block devices are the files below dev, whose content is their number.
type fixture struct {
	fstest.MapFS
	route string
}

// newFixture takes a line for each file: "NAME=CONTENT", or "NAME -> TARGET".
func newFixture(files string) fixture {
	f := fixture{MapFS: fstest.MapFS{}}
	for line := range strings.Lines(files) {
		line = strings.TrimSpace(line)
		if name, target, is := strings.Cut(line, " -> "); is {
			f.MapFS[name] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(target)}
		} else if name, content, is := strings.Cut(line, "="); is {
			f.MapFS[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(content, "|", "\n") + "\n")}
		}
	}
	return f
}

func (f fixture) Route(from, _ netip.Addr) (string, netip.Prefix, error) {
	return f.route, netip.PrefixFrom(from, 24).Masked(), nil
}

func (fixture) RouteMTU(_, _ netip.Addr) int { return 0 }

func (fixture) XenLog(context.Context) string { return "" }

func (f fixture) Locate(path string) (resolved, device string, err error) {
	if _, err = f.Stat(strings.TrimPrefix(path, "/")); strings.HasPrefix(path, "/dev/") {
		device = attribute(f, path[1:])
	}
	return path, device, err
}

func (fixture) Space(string) (free, total int64, err error) { return 1 << 30, 2 << 30, nil }

func (fixture) OldNBD() bool { return false }

func TestTheGuestsMTUIsThatOfTheirBridges(t *testing.T) {
	const host = `
		sys/class/net/eth0/mtu=9216
		sys/class/net/xenbr0/mtu=4000
		sys/class/net/xenbr0/uevent=DEVTYPE=bridge
		sys/class/net/xenbr1/mtu=9000
		sys/class/net/xenbr1/uevent=DEVTYPE=bridge`
	const guest = `
		sys/class/net/vif3.0/mtu=9000
		sys/class/net/vif3.0/device/subsystem -> ../../bus/xen-backend`
	onBridge := func(link string) []path {
		return []path{{Link: link, Interface: netInterface{Stack: []string{"xenbr1"}}}}
	}
	assert.Equal(t, 9000, readGuestMTU(newFixture(host), onBridge("mgmt")))
	assert.Equal(t, 4000, readGuestMTU(newFixture(host), onBridge("a1")))
	assert.Equal(t, 9000, readGuestMTU(newFixture(host+guest), onBridge("a1")))
}

func TestAnInterfaceIsFollowedToItsNICs(t *testing.T) {
	f := newFixture(`
		sys/class/net/xenbr0/mtu=9000
		sys/class/net/xenbr0/lower_bond0.7 -> ../bond0.7
		sys/class/net/xenbr0/lower_db-port -> ../db-port
		sys/class/net/xenbr0/lower_vif3.0-emu -> ../vif3.0-emu
		sys/class/net/xenbr0/lower_tunnel -> ../tunnel
		sys/class/net/db-port/device/subsystem -> ../../bus/xen-backend
		sys/class/net/vif3.0-emu/tun_flags=0x1002
		sys/class/net/tunnel/uevent=DEVTYPE=vxlan|INTERFACE=tunnel
		sys/class/net/bond0.7/lower_bond0 -> ../bond0
		sys/class/net/bond0/lower_eth0 -> ../eth0
		sys/class/net/bond0/lower_eth1 -> ../eth1
		sys/class/net/bond0/lower_eth2 -> ../eth2
		sys/class/net/eth0/speed=100
		sys/class/net/eth0/duplex=half
		sys/class/net/eth0/operstate=up
		sys/class/net/eth0/device/driver -> ../../bus/pci/drivers/igb
		sys/class/net/eth1/speed=-1
		sys/class/net/eth1/operstate=down
		sys/class/net/eth1/device/driver -> ../../bus/pci/drivers/igb
		sys/class/net/eth2/speed=-1
		sys/class/net/eth2/device/driver -> ../../bus/virtio/drivers/virtio_net`)
	f.route = "xenbr0"
	from := netip.MustParseAddr("10.1.1.1")
	assert.Equal(t, netInterface{
		Name: "xenbr0", Subnet: netip.MustParsePrefix("10.1.1.0/24"), MTU: 9000, Stack: []string{"xenbr0", "bond0.7", "bond0", "eth0", "eth1", "eth2"},
		NICs: []nic{{Name: "eth0", Mbit: 100, HalfDuplex: true}, {Name: "eth1", Down: true}, {Name: "eth2", Virtual: true}},
	}, readInterface(f, from, from.Next()))

	f.route = "gone"
	assert.NotEmpty(t, readInterface(f, from, from.Next()).Error)
}

// raid has LVM on md on a partition of a SCSI disk and on an NVMe drive.
const raid = `
	proc/self/mountinfo=1 0 8:9 / / rw - ext4 /dev/root rw|2 1 0:5 / /srv/my\040copies rw - tmpfs tmpfs rw|3 2 253:0 / /srv/my\040copies rw shared:1 - ext4 /dev/mapper/gone rw,nobarrier|4 1 0:6 / /srv/my rw - nfs nas:/x rw
	srv/my copies/x=
	srv/my/x=
	dev/vg/db=253:0
	sys/dev/block/253:0 -> ../../devices/virtual/block/dm-0
	sys/class/block/dm-0/queue/write_cache=write back
	sys/class/block/dm-0/slaves/md0=
	sys/class/block/md0/queue/write_cache=write back
	sys/class/block/md0/slaves/sda2=
	sys/class/block/md0/slaves/nvme0n1=
	sys/class/block/sda2 -> ../../devices/pci/block/sda/sda2
	sys/devices/pci/block/sda/sda2/partition=2
	sys/class/block/sda/queue/write_cache=write back
	sys/class/block/sda/device/scsi_disk/0:0:0:0/cache_type=write back
	sys/class/block/nvme0n1/queue/write_cache=write back
	sys/class/block/nvme0n1/queue/fua=1
`

func TestDrivesAreFoundThroughLVMAndMD(t *testing.T) {
	nvme, sda := drive{Name: "nvme0n1", Volatile: true}, drive{Name: "sda", Volatile: true}
	const block = "sys/class/block/"
	const mirrored = block + "dm-1/queue/write_cache=write back\n" + block + "dm-1/slaves/nbd0=\n" + block + "nbd0/queue/write_cache=write back\n" +
		"dev/vg/db=253:1\nsys/dev/block/253:1 -> ../dm-1\n"
	for name, c := range map[string]struct {
		files string
		want  []drive // nil: they cannot be seen
	}{
		"caches that are flushed": {"", []drive{nvme, sda}},
		"a SCSI disk's cache is off": {block + "sda/queue/write_cache=write through\n" + block + "sda/device/scsi_disk/0:0:0:0/cache_type=write through",
			[]drive{nvme, {Name: "sda", WriteThrough: "sda"}}},
		"only the kernel was told so": {block + "sda/queue/write_cache=write through", []drive{nvme, {Name: "sda", Volatile: true, WriteThrough: "sda"}}},
		"NVMe without a volatile cache": {block + "nvme0n1/queue/write_cache=write through\n" + block + "nvme0n1/queue/fua=0",
			[]drive{{Name: "nvme0n1", WriteThrough: "nvme0n1"}, sda}},
		"NVMe whose flushes were turned off": {block + "nvme0n1/queue/write_cache=write through", []drive{{Name: "nvme0n1", Volatile: true, WriteThrough: "nvme0n1"}, sda}},
		"a cache without FUA is flushed":     {block + "nvme0n1/queue/fua=0", []drive{nvme, sda}},
		"flushes end at the volume": {block + "dm-0/queue/write_cache=write through",
			[]drive{{Name: "nvme0n1", Volatile: true, WriteThrough: "dm-0"}, {Name: "sda", Volatile: true, WriteThrough: "dm-0"}}},
		"btrfs on a further drive": {"sys/fs/btrfs/id/devices/dm-0=\nsys/fs/btrfs/id/devices/vdb=\n" + block + "vdb/queue/write_cache=write through\n" + block + "vdb/cache_type=write back",
			[]drive{nvme, sda, {Name: "vdb", Volatile: true, WriteThrough: "vdb"}}},
		"one drive does not say":            {block + "sda/queue/write_cache=", nil},
		"NBD":                               {mirrored, nil},
		"a volume that leads to the mirror": {mirrored + "dev/mapper/holdfast:db=253:0", []drive{nvme, sda}},
	} {
		s := readStorage(newFixture(raid+c.files), []place{{use: useDisk, path: "/dev/vg/db", below: "/dev/mapper/holdfast:db"}}).Stores[0]
		assert.Equal(t, c.want, s.Drives, name)
		assert.Equal(t, c.want == nil, s.DriveError != "", name)
	}
}

func TestADirectoryIsOnItsInnermostMount(t *testing.T) {
	f := newFixture(raid)
	f.MapFS["srv/my copies/db/data"] = &fstest.MapFile{Data: make([]byte, 8192), Sys: &syscall.Stat_t{Blocks: 2}}
	stores := readStorage(f, []place{
		{use: useCopies, path: "/srv/my copies"}, {use: useCopies, path: "/srv/my copies/not/yet"}, {use: useState, path: "/srv/my"}, {use: useState, path: "/gone"},
	}).Stores
	assert.Equal(t, store{
		Use: useCopies, Path: "/srv/my copies", Mount: "/srv/my copies", FileSystem: "ext4", NoBarrier: true, Free: 1 << 30, Total: 2 << 30, Holes: 7168,
		Drives: []drive{{Name: "nvme0n1", Volatile: true}, {Name: "sda", Volatile: true}},
	}, stores[0])
	assert.Equal(t, stores[0].Drives, stores[1].Drives)
	assert.Equal(t, "nfs", stores[2].FileSystem)
	assert.NotEmpty(t, stores[2].DriveError)
	assert.NotEmpty(t, stores[3].SpaceError)
}

func TestHolesIncludeThoseOfCreatedAndImportedVMs(t *testing.T) {
	f := newFixture(raid)
	for _, file := range []string{"db/data", ".imported/web-1/xvda.raw"} {
		f.MapFS["srv/my copies/"+file] = &fstest.MapFile{Data: make([]byte, 4096), Sys: &syscall.Stat_t{}}
	}
	assert.EqualValues(t, 8192, readStorage(f, []place{{use: useCopies, path: "/srv/my copies"}}).Stores[0].Holes)
}

func TestMemoryIsReadFromMeminfo(t *testing.T) {
	assert.Equal(t, memory{Total: 4 << 30, Available: 1 << 20}, readMemory(newFixture("proc/meminfo=MemTotal:  4194304 kB|MemFree: 1 kB|MemAvailable: 1024 kB")))
	assert.NotEmpty(t, readMemory(newFixture("")).Error)
}

func TestThisMachineCanBeRead(t *testing.T) {
	loopback := netip.MustParseAddr("127.0.0.1")
	i := readInterface(Linux(), loopback, loopback)
	assert.Equal(t, "lo 127.0.0.0/8", i.Name+" "+i.Subnet.String(), i.Error)
	assert.Positive(t, i.MTU)
	assert.Positive(t, readMemory(Linux()).Available)

	sparse := filepath.Join(t.TempDir(), "db", "data")
	require.NoError(t, os.Mkdir(filepath.Dir(sparse), 0o700))
	require.NoError(t, os.WriteFile(sparse, nil, 0o600))
	require.NoError(t, os.Truncate(sparse, 1<<30))
	s := readStorage(Linux(), []place{{use: useCopies, path: filepath.Dir(filepath.Dir(sparse))}}).Stores[0]
	t.Logf("%+v", s)
	assert.Positive(t, s.Total)
	assert.InDelta(t, 1<<30, s.Holes, 1<<20)
	assert.NotEmpty(t, s.FileSystem)
	assert.NotEqual(t, len(s.Drives) > 0, s.DriveError != "", "it has either drives or a reason")
}

func TestOnlyAPromptSmallPingProvesThatLargePacketsVanish(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		small, large    time.Duration
		failed, stalled bool
	}{
		"both arrive":             {time.Millisecond, time.Second, false, false},
		"large packets vanish":    {time.Millisecond, never, true, true},
		"the member is very busy": {2 * time.Second, never, true, false},
		"the member has failed":   {never, never, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			checker := &Checker{ping: func(ctx context.Context, _ model.NodeID, _ model.Link, padding int) (time.Duration, error) {
				takes := map[int]time.Duration{0: c.small, fullSize: c.large}[padding]
				select {
				case <-time.After(takes):
					return takes, nil
				case <-ctx.Done():
					return 0, ctx.Err()
				}
			}}
			ctx, cancel := context.WithTimeout(t.Context(), probeTimeout)
			defer cancel()
			p := checker.probe(ctx, target{path: path{Up: true}})
			assert.Equal(t, c.failed, p.FullSizeError != "", name)
			assert.Equal(t, c.stalled, p.Stalled, name)
		})
	}
}

func TestFactsSurviveTheWayBetweenMembers(t *testing.T) {
	sent := healthy().a.facts
	text, err := json.Marshal(sent)
	require.NoError(t, err)
	received := new(facts)
	require.NoError(t, json.Unmarshal(text, received))
	assert.Equal(t, sent, received)
}

func TestFailedCallsAreExplainedInPlainWords(t *testing.T) {
	closed := &net.OpError{Op: "read", Net: "tcp", Err: net.ErrClosed}
	assert.Equal(t, "there was no reply in time", reason(errors.Join(closed, context.DeadlineExceeded)))
	assert.Equal(t, "the connection failed", reason(closed))
	assert.Equal(t, "the connection failed", reason(io.EOF))
}

func TestPatienceExtendsTheLimits(t *testing.T) {
	assert.Equal(t, 5*time.Second, new(Checker).timeout())
	attempts := 0
	c := &Checker{cfg: Config{Patience: 20, Status: func(context.Context) (*v1.StatusResponse, error) {
		attempts++
		return nil, errors.New("busy")
	}}}
	assert.Equal(t, 100*time.Second, c.timeout())
	_, err := c.status(t.Context())
	assert.Error(t, err)
	assert.Equal(t, 20, attempts)
}
