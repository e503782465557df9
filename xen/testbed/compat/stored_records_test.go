package compat

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/cmd/holdfast/operate"
	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member"
	"holdfast/xen/testbed/freeport"
	"holdfast/xen/testbed/memory"
)

// The pool that was powered down also has a changed address, a drill's report, a disc, a qualification, a log-in of the command
// line, and an invitation for a host.

// These files are in a member's state folder.
const (
	configFile        = "holdfast.toml"
	discFile          = "drivers.iso"
	kernelReleaseFile = systemFolder + "/proc/sys/kernel/osrelease"
	tokenFile         = "token"
)

// storeChangedAddress moves w to another address.
func (p *pool) storeChangedAddress() {
	address := &p.w.Addresses[model.LinkManagement]
	ip, port, err := net.SplitHostPort(*address)
	require.NoError(p.t, err)
	p.w.writeFile(configFile, fmt.Appendf(nil, "[network]\nmanagement = %q\nport = %s\n", ip, port))

	*address = freeport.Address(p.t)
	ip, port, err = net.SplitHostPort(*address)
	require.NoError(p.t, err)
	const restartNeeded = 3
	p.w.runOwnCommand(fmt.Sprintf("address --management %s --port %s --state . --config %s --socket %s", ip, port, configFile, p.w.socket()), restartNeeded)
	p.w.kill()
	p.w.start()
	for _, m := range p.members() {
		m.await("the new address", func(s *v1.StatusResponse) bool { return findMember(s, "w").GetAddresses()["mgmt"] == *address })
	}
	p.awaitRedundant(1)
}

// requireChangedAddress checks that the configuration and the log have the new address, and that the change could be undone.
func (p *pool) requireChangedAddress() {
	file := filepath.Join(p.w.state, configFile)
	config, err := member.ReadConfig(file)
	require.NoError(p.t, err)
	require.Equal(p.t, p.w.Addresses, config.Network.Addresses())
	require.Contains(p.t, p.a.succeeds("address"), p.w.Addresses[model.LinkManagement])
	p.w.awaitOutput("address --undo --dry-run --state "+p.w.state+" --config "+file, "Would give w")
}

// beginDrill returns when b is off for a drill, and db has noticed.
func (p *pool) beginDrill() {
	p.a.awaitOutput("drill b --dry-run", "b is reset at once")
	p.a.succeeds("drill b --confirm b --no-wait")
	p.b.awaitPowerCut()
	p.a.awaitRunning(v1.VM_ONE_COPY)
}

func (m *process) awaitDrill(state v1.Drill_State) {
	m.t.Helper()
	m.await("the drill to be "+state.String(), func(s *v1.StatusResponse) bool { return s.LastDrill.GetState() == state })
}

func (p *pool) storeDrill() {
	p.beginDrill()
	p.b.start()
	p.a.awaitDrill(v1.Drill_PASSED)
}

func (p *pool) requireDrill() {
	require.Regexp(p.t, `(?s)PASSED.*measured by a.*b back after: \d.*redundant after: \d.*db +ha +\d`, p.w.succeeds("drill"))
}

// storeDisc adds the VM installer, and inserts a disc while it runs.
func (p *pool) storeDisc() {
	for _, m := range []*process{p.a, p.b} {
		m.writeFile("setup.iso", memory.DiscImage("setup"))
		m.writeFile(discFile, memory.DiscImage("drivers"))
	}
	p.a.succeeds("create installer --disk 1M --memory 128M --second b --when-ready --iso " + filepath.Join(workDir, "setup.iso"))
	p.a.succeeds("disc installer --when-ready " + filepath.Join(workDir, discFile))
}

func (p *pool) requireDisc() {
	installer := findVM(p.a.status(), "installer")
	require.NotEqual(p.t, v1.VM_OFF, installer.GetState())
	require.Equal(p.t, filepath.Join(workDir, discFile), installer.GetDisc())
	p.a.succeeds("disc installer --eject --when-ready")
	p.a.await("an empty drive", func(s *v1.StatusResponse) bool { return findVM(s, "installer").GetDisc() == "" })
}

// storeQualification makes the call with which holdfast qualify reports its result. The steps before that need a probe guest.
func (p *pool) storeQualification() {
	for _, m := range []*process{p.a, p.b} {
		m.writeFile(kernelReleaseFile, []byte("6.1.0"))
	}
	client := api.ServiceClient(api.Dial(p.a.socket()), holdfastv1connect.NewQualificationClient)
	_, err := client.End(p.t.Context(), connect.NewRequest(&v1.EndRequest{
		Run: &v1.QualificationRun{Id: "storedrun", Partner: "b"}, Result: v1.EndRequest_PASSED, Resets: v1.EndRequest_PASSED, PowerCut: true,
	}))
	require.NoError(p.t, err)
}

// requireQualification checks that doctor knows the results, and the kernel that they are valid for.
func (p *pool) requireQualification() {
	p.a.awaitOutput("doctor --json", `"All hosts are qualified. That did not include resets of a."`)
	p.b.writeFile(kernelReleaseFile, []byte("6.12.0"))
	p.a.awaitOutput("doctor --json", "the kernel from 6.1.0 to 6.12.0")
}

// storeLogin has the release's command line log in as an administrator.
func (p *pool) storeLogin() {
	p.a.succeeds("settings remote.enabled=on")
	for _, m := range p.members() {
		m.awaitOutput("console", "#login=")
	}
	client := api.ServiceClient(api.Dial(p.a.socket()), holdfastv1connect.NewAccessClient)
	invitation, err := client.InviteUser(p.t.Context(), connect.NewRequest(&v1.InviteUserRequest{User: "it", Role: "admin"}))
	require.NoError(p.t, err)
	p.w.runOwnCommand("login "+invitation.Msg.Token, 0)
}

// requireLogin checks that today's command line reaches each member with that log-in, changes the pool, and logs out.
func (p *pool) requireLogin() {
	workstation := operate.Terminal{
		LoginFile: filepath.Join(p.w.state, loginFile),
		DialRemote: func(ctx context.Context, address string) (net.Conn, error) {
			return redirected(p.a.Redirect).Dial(ctx, "", address)
		},
	}
	require.FileExists(p.t, workstation.LoginFile) // without it, the commands would go to this machine's daemon
	remotely := func(command string) string {
		output, err := runTodaysCommand(p.t, workstation, command)
		require.NoError(p.t, err, "holdfast %s\n%s", command, output)
		return output
	}
	for _, m := range p.members() {
		m.awaitOutput("console", "#login=")
		require.Contains(p.t, remotely("config db --via "+m.Name), "db")
	}
	require.Contains(p.t, remotely("login"), "plant as it, with the role admin")
	remotely("set db group=clinic --when-ready")
	p.a.await("the new group", func(s *v1.StatusResponse) bool { return findVM(s, "db").GetGroup() == "clinic" })
	require.Contains(p.t, remotely("logout"), "Logged out")
}

func (p *pool) storeInvitation() {
	invitation, err := api.Dial(p.a.socket()).Invite(p.t.Context(), connect.NewRequest(&v1.InviteRequest{Role: "host", Name: "c"}))
	require.NoError(p.t, err)
	p.a.writeFile(tokenFile, []byte(invitation.Msg.Token))
}

// requireInvitation checks that the pool recognizes the token. It expires by the machine's own clock, so a host can join with it
// only in the hour after the pool was stored. An unknown token gets another refusal.
func (p *pool) requireInvitation() {
	text, err := os.ReadFile(filepath.Join(p.a.state, tokenFile))
	require.NoError(p.t, err)
	token, err := member.ParseToken(string(text))
	require.NoError(p.t, err)
	addresses := [model.NumLinks]string{model.LinkManagement: freeport.Address(p.t)}
	if _, err := member.JoinOver(p.t.Context(), redirected(p.a.Redirect), token, "c", addresses); err != nil {
		require.ErrorContains(p.t, err, "more than an hour old")
	}
}
