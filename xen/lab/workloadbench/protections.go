package main

import (
	"context"
	"fmt"
	"strings"

	"holdfast/xen/lab"
)

// protection is a column of the table.
type protection struct {
	name     string
	holdfast bool // it is a level of Holdfast
	ownLab   bool
	// enter returns when the guest is protected.
	enter func(context.Context, *bench) error
	// check returns the tool's status, and an error if the guest is not protected.
	check func(context.Context, *bench) (string, error)
}

func (p protection) String() string { return p.name }

const unprotected = "unprotected"

var protections = []protection{
	{
		name:  unprotected,
		enter: func(context.Context, *bench) error { return nil },
		check: func(context.Context, *bench) (string, error) { return "", nil },
	},
	level("restart", "restart", "on"), level("ha", "ha", "on"), level("barriers", "ha", "off"), level("ft", "ft", "off"),
	{name: "drbd", ownLab: true, enter: enterDRBD, check: checkDRBD},
	{name: "remus", ownLab: true, enter: enterRemus, check: checkRemus},
}

// drbdResource mirrors synchronously over one replication link, with DRBD's default settings.
var drbdResource = fmt.Sprintf(`resource r0 {
	protocol C;
	device /dev/drbd0;
	disk /dev/mapper/backing;
	meta-disk /dev/mapper/metadata;
	on a { address %s:7788; }
	on b { address %s:7788; }
}
`, lab.Address("alink0", 0), lab.Address("alink0", 1))

// enterDRBD puts DRBD below the volume of the running guest. It skips the initial sync, because nothing reads the second copy.
func enterDRBD(ctx context.Context, b *bench) error {
	const metadataSectors = 8 << 20 / 512
	up := "modprobe dm-mod; modprobe crc32c_generic; modprobe drbd\n" +
		linear("backing", 0, diskSectors) + linear("metadata", diskSectors, metadataSectors) +
		"cat >/etc/drbd.d/r0.res <<'END'\n" + drbdResource + "END\ndrbdadm create-md --force r0 </dev/null\ndrbdadm up r0"
	return b.steps(ctx, step{"b", up}, step{"a", up}, step{"a", fmt.Sprintf(`until grep -q cs:Connected /proc/drbd; do sleep 1; done
drbdadm new-current-uuid --clear-bitmap r0/0
until grep -q ds:UpToDate/UpToDate /proc/drbd; do sleep 1; done
drbdadm primary r0
dmsetup reload guest --table '0 %d linear /dev/drbd0 0'
dmsetup resume guest`, diskSectors)})
}

func checkDRBD(ctx context.Context, b *bench) (string, error) {
	status, err := b.onHost(ctx, "a", "cat /proc/drbd")
	if err == nil && !strings.Contains(status, "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C") {
		err = fmt.Errorf("DRBD does not mirror: %s", strings.Join(strings.Fields(status), " "))
	}
	return status, err
}

// enterRemus starts "xl remus" at its default interval. Debian builds it without network buffering and disk replication, so
// it does less than level ft: replies and writes do not wait for checkpoints.
func enterRemus(ctx context.Context, b *bench) error {
	const port, silence = 8002, 60 // seconds
	return b.steps(ctx,
		step{"b", makeVolume + fmt.Sprintf("setsid /init stream serve %d %d xl migrate-receive -r </dev/null >remus.log 2>&1 &\n"+
			"until ss -ltn | grep -q :%[1]d; do sleep 0.2; done", port, silence)},
		step{"a", fmt.Sprintf(`: >remus.log
xl remus -F -n -d -s '' %s '/init stream connect %s:%d %d' </dev/null >remus.log 2>&1 &
echo $! >remus.pid
until [ "$(grep -c 'Checkpointed save' remus.log)" -ge 2 ]; do kill -0 $! || { cat remus.log; exit 1; }; sleep 1; done`,
			guestName, lab.Address("alink0", 1), port, silence)})
}

func checkRemus(ctx context.Context, b *bench) (string, error) {
	return b.onHost(ctx, "a", `grep -q remus /proc/$(cat remus.pid)/cmdline || { echo "xl remus has ended"; tail -n 3 remus.log; exit 1; }`)
}
