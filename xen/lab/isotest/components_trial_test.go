package isotest

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// trial is the run of one row of TestComponentFaults.
type trial struct {
	*testing.T
	site faultSite
	// The first host is the primary of win and db, and the secondary of lin. The second has the opposite roles.
	first, second *server
	began         time.Time
	clients       []*clients
	reboots       map[guest]int // that the row expects
	repairs       []func()
}

// try runs a row on a healthy pool under load. Unless the row says otherwise, no guest may reboot or lose a connection.
func (s faultSite) try(t *testing.T, row componentFault) {
	r := &trial{T: t, site: s, reboots: map[guest]int{}}
	r.first, r.second = s.arrange(t, row.anyPlacement)
	r.began = time.Now()
	defer r.undoFaults()
	for _, g := range guests {
		r.clients = append(r.clients, startClients(t, g, cmp.Or(row.rate, fullRate)))
	}
	row.run(r)

	var judges sync.WaitGroup
	for _, c := range r.clients {
		judges.Go(func() { c.judge(t, r.reboots[c.guest]) })
	}
	judges.Wait()
}

func (r *trial) onRepair(undo func()) { r.repairs = append(r.repairs, undo) }

func (r *trial) undoFaults() {
	repairs := r.repairs
	r.repairs = nil
	for _, undo := range slices.Backward(repairs) {
		undo()
	}
}

// repair ends the faults. The pool must then recover without a command.
func (r *trial) repair() {
	r.Helper()
	r.undoFaults()
	r.site.awaitHealth(r.T)
	r.expectService()
}

func (r *trial) drop(family string, matches ...string) {
	dropFrames(r.T, family, matches...)
	r.onRepair(func() { passFrames(r.T) })
}

func (r *trial) pullCable(host *server, n nic) {
	host.change(r.T, "set_link "+n.id()+" off")
	r.onRepair(func() { host.change(r.T, "set_link "+n.id()+" on") })
}

func (r *trial) unplug(host *server, d device) {
	host.unplug(r.T, d)
	r.onRepair(func() { d.plugInto(r.T, host) })
}

func (r *trial) hangDisk(host *server, d disk) {
	host.throttle(r.T, d, 1)
	r.onRepair(func() { host.throttle(r.T, d, 0) })
}

// freeze stops the process whose ID a script prints.
func (r *trial) freeze(host *server, findProcess string) {
	id := host.run(r.T, "id=$("+findProcess+"); kill -STOP $id; echo $id")
	r.onRepair(func() { host.run(r.T, "kill -CONT "+id) })
}

// bootWithout cuts a host's power, and switches it on with other CPU features and without some devices.
func (r *trial) bootWithout(host *server, features string, missing ...device) {
	host.cutPower(r.T)
	host.features, host.missing = features, missing
	host.powerOn(r.T)
	for _, d := range missing {
		r.onRepair(func() { d.plugInto(r.T, host) })
	}
	host.expect(r.T, "login: ")
}

// expectService waits until each guest has acknowledged a write that began after the call.
func (r *trial) expectService() {
	r.Helper()
	called := time.Now()
	eventually(r.T, "all guests serve", func() (bool, any) {
		for _, c := range r.clients {
			if c.lastWrite.Load().Before(called) {
				return false, c.guest.name
			}
		}
		return true, nil
	})
}

// expectToDo waits until the witness and the given hosts show a to-do. Only a link may be down in a redundant pool.
func (r *trial) expectToDo(wanted toDo, hosts ...*server) {
	r.Helper()
	shown := func(p poolStatus) bool { return p.has(wanted) && (wanted.Code == linkDown || !p.Redundant) }
	r.Logf("%+v", r.site.awaitStatus(r.T, fmt.Sprint("w shows ", wanted), shown).ToDoItems)
	for _, host := range hosts {
		eventually(r.T, host.name+" shows it too", func() (bool, any) {
			status := host.status(r.T)
			return shown(status), status
		})
	}
}

// homes returns where a guest runs, and the other host.
func (r *trial) homes(g guest) (primary, secondary *server) {
	if r.site.status(r.T).vm(g).RunsOn == r.first.name {
		return r.first, r.second
	}
	return r.second, r.first
}

func (r *trial) expectOn(host *server, g guest) {
	r.Helper()
	r.site.awaitStatus(r.T, g.name+" runs on "+host.name, func(p poolStatus) bool { return p.vm(g).RunsOn == host.name })
}

// listEvents returns the arguments of holdfast for the events of this row.
func (r *trial) listEvents() string {
	return fmt.Sprintf("events --all --json --since %.0fs", time.Since(r.began).Seconds())
}

var actionEvent = regexp.MustCompile(`"kind": *"(redirected|migrating|moving|promoted|failed-over|rebooted)"`)

// expectNoAction checks that no guest was redirected, moved or rebooted.
func (r *trial) expectNoAction() {
	r.Helper()
	for _, host := range []*server{r.first, r.second} {
		require.Empty(r, actionEvent.FindAllString(host.run(r.T, "holdfast "+r.listEvents()), -1))
	}
}
