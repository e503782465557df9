//go:build browser

package browser

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/fakehelper"
)

// The witness has the first turn, and serves the page.
func TestRollingUpdate(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	for _, vm := range []string{"web", "wiki"} { // a reboot would stop them
		protect := &v1.ProtectGuest{Vm: vm, On: "b", Level: "ha"}
		assert.NoError(t, p.Member("b").Do(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_ProtectGuest{ProtectGuest: protect}}))
	}
	p.Member("a").Helper().Fail("download", "the system disk is full")
	b := logIn(t, p)
	b.forbidReload()
	b.ExpectNetworkErrors(unreachable)
	b.Click(`nav a[href="#/updates"]`)
	b.SeeText(`[data-member=a]`, "2 pending, 1 for security")
	b.Click(`[data-member=a] summary`)

	p.Member("c").Helper().Change(func(m *v1.Machine) { m.Updates, m.RebootNeeded = nil, true })
	b.Click(`[data-action=refresh]`)
	b.SeeText(`[data-member=c]`, "Up to date")

	b.See(mayFail)
	b.Click(`[data-action=update]`)
	b.check(map[string]string{"kit": ""}, "ready", "w, then a")
	b.Screenshot("update-preview")
	b.confirm("has begun")
	b.See(`[data-rollout=RUNNING]`)
	b.Limit = 3 * limit // the witness's turn has many steps
	b.SeeText(`[data-rollout=STOPPED]`, "the system disk is full")
	b.SeeText(`[data-member=w]`, "Up to date")
	assert.Equal(t, []string{"install", "reboot"}, withoutRefresh(p.Member("w").Helper().Jobs()))
	b.checkPage("updates", live)

	b.Click(`[data-action=cancel-update]`)
	b.confirm("is cancelled")
	b.See(`[data-rollout=CANCELLED]`)
}

func withoutRefresh(jobs []string) []string {
	return slices.DeleteFunc(jobs, func(job string) bool { return job == "refresh" })
}

func TestRepairsOnAHostsPage(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	p.Member("c").Helper().Change(func(m *v1.Machine) {
		m.Disks[0].Health, m.Disks[0].Finding = v1.PhysicalDisk_FAILING, "it has 12 unreadable sectors"
		m.Arrays = []*v1.RAIDArray{{Name: "md127", Use: "system", Level: "raid1", Disks: []string{"sda"}, RebuiltPercent: new(uint32(40))}}
	})
	b := logIn(t, p)
	b.Visit("#/host/c")
	b.SeeText(`[data-disk=sda]`, "12 unreadable sectors")
	b.SeeText(`[data-array=system]`, "40 %")

	b.Click(`[data-action=add-ssh-key]`)
	b.check(map[string]string{"key": "ssh-ed25519 AAAA anna@desk", "root-password": "wrong"}, "refused", "password")
	b.check(map[string]string{"root-password": fakehelper.Password}, "ready", "root")
	b.confirm("root")
	b.SeeText(`[data-card="SSH keys"]`, "anna@desk")
	b.checkPage("host-machine", live)

	chooseDisk := func() {
		b.Click(`input[name=disk-sdc]`)
		b.check(map[string]string{"use": "system", "replace": "sda"}, "ready", "used for system")
		b.typeName("c")
	}
	b.Click(`[data-action=use-disks]`)
	chooseDisk()
	b.checkPage("use-disks", live)
	p.Member("c").Helper().Change(func(m *v1.Machine) {
		m.Disks = append(m.Disks, &v1.PhysicalDisk{Name: "sdd"})
		m.Arrays[0].RebuiltPercent = nil // the operation would wait for it
	})
	b.Click(`[data-action=confirm]`)
	b.SeeText(dialog("refused"), "changed")
	chooseDisk()
	b.confirm("used for system")
	b.SeeText(`[data-disk=sdc]`, "system")

	b.Click(`[data-action=add-link]`)
	b.fill(map[string]string{"nic-a": "eno3", "nic-c": "eno3"})
	b.Click(`[data-action=close]`)
	b.Click(`[data-action=add-bridge]`)
	b.check(map[string]string{"nic": "eno3"}, "ready", "xenbr1")
	b.confirm("xenbr1")
	b.SeeText(`[data-nic=eno3]`, "xenbr1")

	b.Visit("#/guests")
	b.Click(`[data-action=create]`)
	b.SeeText(`select[name=bridge]`, "ward")
	b.SeeText(`select[name=bridge]`, "xenbr1 (only on c)")
	b.Click(`[data-action=close]`)

	b.Visit("#/host/c")
	b.Click(`[data-action=reboot-member]`)
	b.awaitPhase("ready")
	b.confirm("has begun")
	b.See(`[data-rollout=RUNNING]`)
}

func TestShareAsDestination(t *testing.T) {
	t.Parallel()
	const password = ` a, "b" `
	p := startPool(t, 0)
	b := logIn(t, p)
	b.Visit("#/backups")
	b.Click(`[data-action=set-destination]`)
	b.check(map[string]string{"destination": "vault", "folder": "//vault/backup", "user": "anna", "password": password}, "ready", "vault")
	b.Screenshot("add-share")
	b.confirm("vault")
	b.SeeText(`[data-card=vault]`, "//vault/backup")
	assert.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.Equal(t, password, p.Member("b").Helper().Mounted()["vault"].GetPassword())
	}, 2*limit, 100*time.Millisecond, "a host that was silent for a moment mounts it later")
}
