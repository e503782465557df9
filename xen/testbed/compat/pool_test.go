package compat

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/freeport"
)

// timeout is how long anything may take on a busy machine.
const timeout = 2 * time.Minute

// pool is the hosts a and b and the witness w. Each has its state in a folder of its name.
type pool struct {
	t       *testing.T
	folder  string
	a, b, w *process
	c       *process // a host at another site, without A-links; nil in most pools

	storedTimes map[string]time.Time // when each file in its archive was modified

	clients *clients  // nil unless it is a stored pool with users
	alerted *sync.Map // the paths that its alerts have called
}

// process is a member of a pool.
type process struct {
	setup
	t       *testing.T
	program string
	state   string

	storedEvents uint64 // the number of the last event in its archive

	command *exec.Cmd // nil: it is off
	input   io.Writer
	output  *bufio.Reader
}

// newPool returns a pool whose members are not started.
func newPool(t *testing.T, a, b, w string) *pool {
	p := &pool{t: t, folder: t.TempDir()}
	p.a, p.b, p.w = p.newProcess("a", a), p.newProcess("b", b), p.newProcess("w", w)
	return p
}

func (p *pool) members() []*process {
	if p.c != nil {
		return []*process{p.a, p.b, p.w, p.c}
	}
	return []*process{p.a, p.b, p.w}
}

func (p *pool) newProcess(name, program string) *process {
	t := p.t
	sockets, err := os.MkdirTemp("", "compat") // the names of t.TempDir are too long for a socket
	require.NoError(t, err)
	m := &process{setup: setup{Name: name, Sockets: sockets}, t: t, program: program, state: filepath.Join(p.folder, name)}
	require.NoError(t, os.MkdirAll(m.state, 0o700))
	for link := range model.Link(model.NumLinks) {
		if name == "a" || name == "b" || link == model.LinkManagement {
			m.Addresses[link] = freeport.Address(t)
		}
	}
	t.Cleanup(func() {
		m.kill()
		if log, _ := os.ReadFile(m.logFile()); t.Failed() {
			t.Logf("the log of %s ends:\n%s", name, log[max(len(log)-4000, 0):])
		}
		_ = os.RemoveAll(sockets)
	})
	return m
}

// found has a found the pool, and the others join it.
func (p *pool) found() {
	p.a.start()
	for i, m := range p.members()[1:] {
		request := &v1.InviteRequest{Role: []string{"host", "witness", "host"}[i], Name: m.Name}
		p.a.await("a quorum", func(s *v1.StatusResponse) bool {
			invitation, err := api.Dial(p.a.socket()).Invite(p.t.Context(), connect.NewRequest(request))
			if err == nil {
				m.Token = invitation.Msg.Token
			}
			return err == nil
		})
		m.start()
	}
	p.awaitRedundant(0)
}

// awaitRedundant waits until every member says that any of them may fail.
func (p *pool) awaitRedundant(vms int) {
	p.t.Helper()
	for _, m := range p.members() {
		m.await("redundancy", func(s *v1.StatusResponse) bool {
			return s.Redundant && len(s.Members) == len(p.members()) && len(s.Vms) == vms
		})
	}
}

func (m *process) logFile() string { return filepath.Join(m.Sockets, "log") }
func (m *process) socket() string  { return filepath.Join(m.Sockets, "api") }

// start returns when the member takes operations.
func (m *process) start() {
	m.t.Helper()
	text, err := json.Marshal(m.setup)
	require.NoError(m.t, err)
	log, err := os.OpenFile(m.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(m.t, err)
	defer log.Close()
	command := exec.Command(m.program)
	command.Dir, command.Stderr = m.state, log
	command.Env = append(os.Environ(), setupVariable+"="+string(text), "GORACE=halt_on_error=1")
	m.input, err = command.StdinPipe()
	require.NoError(m.t, err)
	output, err := command.StdoutPipe()
	require.NoError(m.t, err)
	require.NoError(m.t, command.Start())
	m.command, m.output = command, bufio.NewReader(output)
	m.readLine("start")
}

// readLine returns the member's next line, with which it does something. A member that hangs is killed, so that the test shows its log.
func (m *process) readLine(action string) string {
	m.t.Helper()
	running := m.command.Process
	limit := time.AfterFunc(timeout, func() { _ = running.Kill() })
	defer limit.Stop()
	line, err := m.output.ReadString('\n')
	require.NoError(m.t, err, "%s did not %s", m.Name, action)
	return line
}

// awaitPowerCut kills a host when it resets itself or powers off.
func (m *process) awaitPowerCut() {
	m.t.Helper()
	require.Equal(m.t, powerCutRequest, m.readLine("reset itself or power off"))
	m.kill()
}

// kill ends the member and its guests at once. What it has written stays, flushed or not.
func (m *process) kill() {
	if m.command == nil {
		return
	}
	_ = m.command.Process.Kill()
	_ = m.command.Wait()
	if m.command.ProcessState.Exited() {
		m.t.Errorf("%s had ended by itself", m.Name)
	}
	m.command = nil
}

// await waits until something holds of the pool as this member sees it.
func (m *process) await(what string, holds func(*v1.StatusResponse) bool) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), timeout)
	defer cancel()
	var last *v1.StatusResponse
	for request := (&v1.WaitRequest{WithinSeconds: 1}); ; request.After = last.Cursor {
		r, err := api.Dial(m.socket()).Wait(ctx, connect.NewRequest(request))
		require.NoError(m.t, err, "%s waited for %s: %v", m.Name, what, last)
		if last = r.Msg.Status; holds(last) {
			return
		}
	}
}

// awaitRunning waits until all VMs that are not off run on this host, in a state.
func (m *process) awaitRunning(state v1.VM_State) {
	m.t.Helper()
	m.await("its VMs to be "+state.String(), func(s *v1.StatusResponse) bool {
		return len(s.Vms) > 0 && !slices.ContainsFunc(s.Vms, func(v *v1.VM) bool {
			return v.State != v1.VM_OFF && (v.RunsOn != m.Name || v.State != state)
		})
	})
}

// awaitVMs waits until some VMs run on this host, in a state.
func (m *process) awaitVMs(state v1.VM_State, names ...string) {
	m.t.Helper()
	for _, name := range names {
		m.await(name+" to be "+state.String(), func(s *v1.StatusResponse) bool {
			v := findVM(s, name)
			return v.GetRunsOn() == m.Name && v.GetState() == state
		})
	}
}

// findVM returns the VM with a name, or nil.
func findVM(s *v1.StatusResponse, name string) *v1.VM {
	for _, v := range s.Vms {
		if v.Name == name {
			return v
		}
	}
	return nil
}

// findMember returns the member with a name, or nil.
func findMember(s *v1.StatusResponse, name string) *v1.Member {
	for _, m := range s.Members {
		if m.Name == name {
			return m
		}
	}
	return nil
}

// awaitToDo waits until an item of the member's to-do list contains a text.
func (m *process) awaitToDo(text string) {
	m.t.Helper()
	m.await("the to-do "+text, func(s *v1.StatusResponse) bool { return strings.Contains(strings.Join(s.ToDo, "\n"), text) })
}

// awaitToDoCodes waits until the member's to-do list has an item with each code.
func (m *process) awaitToDoCodes(codes ...string) {
	m.t.Helper()
	for _, code := range codes {
		m.await("the to-do "+code, func(s *v1.StatusResponse) bool {
			return slices.ContainsFunc(s.ToDoItems, func(item *v1.ToDo) bool { return item.Code == code })
		})
	}
}

// awaitNothingToDo waits until the member's to-do list is empty.
func (m *process) awaitNothingToDo() {
	m.t.Helper()
	m.await("its to-do list to be empty", func(s *v1.StatusResponse) bool { return len(s.ToDo) == 0 })
}

// writeFile writes a file below the member's state folder.
func (m *process) writeFile(name string, data []byte) {
	m.t.Helper()
	path := filepath.Join(m.state, name)
	require.NoError(m.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(m.t, os.WriteFile(path, data, 0o600))
}

// readFile reads a file below the member's state folder.
func (m *process) readFile(name string) string {
	m.t.Helper()
	data, err := os.ReadFile(filepath.Join(m.state, name))
	require.NoError(m.t, err)
	return string(data)
}

// takeFile reads such a file and deletes it, so that the test can tell when it is written again.
func (m *process) takeFile(name string) string {
	m.t.Helper()
	text := m.readFile(name)
	require.NoError(m.t, os.Remove(filepath.Join(m.state, name)))
	return text
}

func (m *process) status() *v1.StatusResponse {
	status, err := api.Dial(m.socket()).Status(m.t.Context(), connect.NewRequest(&v1.StatusRequest{}))
	require.NoError(m.t, err)
	return status.Msg
}

// configure returns the configuration of a guest on this host, with blank disks xvda, xvdb and so on.
func (m *process) configure(name string, disks int) string {
	var specs []string
	for i := range disks {
		device := "xvd" + string(rune('a'+i))
		image := name + "-" + device + ".img"
		require.NoError(m.t, os.WriteFile(filepath.Join(m.state, image), make([]byte, diskBytes), 0o600))
		specs = append(specs, fmt.Sprintf("'%s/%s,raw,%s,rw'", workDir, image, device))
	}
	return fmt.Sprintf("name = '%s'\ntype = 'pvh'\nmemory = 1\ndisk = [ %s ]\n", name, strings.Join(specs, ", "))
}

// protect boots such a guest on a, with its second copy on b.
func (m *process) protect(name, level string, disks int) {
	m.t.Helper()
	protect := &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: name, Level: level, Config: m.configure(name, disks), Second: "b", Boot: true}}}
	answer, err := api.Dial(m.socket()).Do(m.t.Context(), connect.NewRequest(protect))
	require.NoError(m.t, err)
	require.Equal(m.t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
}

// count has a guest on this host count once more, in its memory and on its disk.
func (m *process) count(guest string) uint64 {
	m.t.Helper()
	_, err := fmt.Fprintln(m.input, guest)
	require.NoError(m.t, err)
	var reply countReply
	require.NoError(m.t, json.Unmarshal([]byte(m.readLine("count")), &reply))
	require.Empty(m.t, reply.Complaints)
	require.NotZero(m.t, reply.Count, "%s does not answer on %s", guest, m.Name)
	return reply.Count
}
