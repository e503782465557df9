package compat

import (
	"strconv"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	shareAddress = "//nas/backup"
	shareUser    = "plant"
	installError = "the package xen-utils has failed"
)

// storeStoppedUpdate gives the hosts a helper, and leaves a share with a password, and an update that has stopped at b.
func (p *pool) storeStoppedUpdate() {
	p.b.writeFile(installErrorFile, []byte(installError))
	for _, m := range []*process{p.b, p.a} {
		m.writeFile(helperFile, nil)
		m.restartAs(m.program)
		p.awaitRedundant(1)
	}
	share := &v1.SetDestination{Name: "nas", Folder: shareAddress, User: shareUser, Password: storedPassword}
	request := &v1.DoRequest{Order: &v1.DoRequest_SetDestination{SetDestination: share}}
	answer, err := api.Dial(p.a.socket()).Do(p.t.Context(), connect.NewRequest(request))
	require.NoError(p.t, err)
	require.Equal(p.t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)

	p.w.await("both hosts to report their updates", func(s *v1.StatusResponse) bool {
		return findMember(s, "a").GetSecurityUpdates() > 0 && findMember(s, "b").GetSecurityUpdates() > 0
	})
	p.a.succeeds("update b --no-wait --when-ready")
	p.w.awaitToDo(installError)
	p.a.succeeds("set db group=clinic --when-ready") // its entry records that the earlier ones are committed
}

// openStoppedUpdate: the pool knows why the update has stopped and what b still needs, and mounts the share with its password.
func (p *pool) openStoppedUpdate() {
	p.a.takeFile(mountedFile)
	p.w.start()
	p.a.start()
	p.w.awaitToDo(installError)
	require.NotZero(p.t, findMember(p.w.status(), "b").GetSecurityUpdates())
	p.a.awaitFile(mountedFile)
	require.Equal(p.t, shareAddress+" "+shareUser+" "+storedPassword, p.a.readFile(mountedFile))

	p.b.start()
	p.a.succeeds("update --cancel --when-ready")
	p.a.succeeds("resume b --when-ready")
	p.requireData("db", diskBlocks)
}

// storedClockOffset is in seconds.
const storedClockOffset = 7200

// storeGuestClock leaves a guest that has set its real-time clock.
func (p *pool) storeGuestClock() {
	p.a.writeFile("web"+clockSuffix, []byte(strconv.Itoa(storedClockOffset)))
	p.a.succeeds("create web --memory 64M --disk 1M --second b --when-ready")
	p.awaitRedundant(2)
	p.a.succeeds("stop web --when-ready")
	p.a.takeFile("web" + clockSuffix)
	p.a.succeeds("set db group=clinic --when-ready") // its entry records that the earlier ones are committed
}

// openGuestClock: a clone of that guest boots with its time.
func (p *pool) openGuestClock() {
	p.start()
	p.awaitRedundant(2)
	p.a.succeeds("clone web copy --disconnected --when-ready")
	require.Regexp(p.t, `rtc_timeoffset\W+`+strconv.Itoa(storedClockOffset), p.a.readFile("copy"+bootedSuffix))
}
