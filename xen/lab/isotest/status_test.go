package isotest

import (
	"context"
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// reactionLimit is how long a pool may take to react to a fault or a repair. An emulated guest can need seven minutes to boot.
const reactionLimit = 12 * time.Minute

// eventually waits until a condition holds. If it never does, the test fails with what the condition saw last.
func eventually(t *testing.T, what string, condition func() (holds bool, saw any)) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(2*time.Second + time.Since(began)/20) { // each status slows the emulated hosts down
		holds, saw := condition()
		if holds {
			t.Logf("%s %s (%.0f s)", time.Now().Format(time.TimeOnly), what, time.Since(began).Seconds())
			return
		}
		require.True(t, time.Since(began) < reactionLimit, "waited in vain until %s: %+v", what, saw)
	}
}

// poolStatus is part of the output of "holdfast status --json".
type poolStatus struct {
	Majority, Redundant bool
	Summary             string
	ToDoItems           []toDo
	VMs                 []vmStatus
	Members             []memberStatus
	Rollout             rollout
}

type (
	toDo         struct{ Code, Member, VM, Text string }
	vmStatus     struct{ Name, Level, RunsOn, State, Note string }
	memberStatus struct{ Name, State, Vote string }
	rollout      struct{ ID, State, Summary string }
)

// readStatus runs that command. A member that does not answer has no quorum.
func readStatus(cmd *exec.Cmd) (status poolStatus) {
	output, _ := cmd.Output() // the exit code repeats the status
	if json.Unmarshal(output, &status) != nil {
		return poolStatus{Summary: string(output)}
	}
	return status
}

func (p poolStatus) vm(g guest) vmStatus {
	for _, vm := range p.VMs {
		if vm.Name == g.name {
			return vm
		}
	}
	return vmStatus{}
}

func (p poolStatus) healthy() bool { return p.Redundant && len(p.ToDoItems) == 0 }

// has reports whether a to-do matches the fields that are given. Of the text, a part is enough.
func (p poolStatus) has(wanted toDo) bool {
	return slices.ContainsFunc(p.ToDoItems, func(item toDo) bool {
		sameMember := wanted.Member == "" || wanted.Member == item.Member
		sameVM := wanted.VM == "" || wanted.VM == item.VM
		return item.Code == wanted.Code && sameMember && sameVM && strings.Contains(item.Text, wanted.Text)
	})
}

func (s *server) status(t *testing.T) poolStatus {
	return readStatus(s.ssh(t.Context(), "holdfast status --json"))
}

// onWitness returns a command of holdfast. It costs the emulated hosts the least there.
func (s shellSite) onWitness(ctx context.Context, arguments string) *exec.Cmd {
	return exec.CommandContext(ctx, s.file("w/usr/bin/holdfast"), append(strings.Fields(arguments), "--socket", s.file("w/run/api.sock"))...)
}

// holdfast runs such a command, which must succeed, and returns its output.
func (s shellSite) holdfast(t *testing.T, arguments string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), reactionLimit)
	defer cancel()
	began := time.Now()
	output, err := s.onWitness(ctx, arguments).CombinedOutput()
	t.Logf("w$ holdfast %s (%.1f s)\n%s", arguments, time.Since(began).Seconds(), output)
	require.NoError(t, err)
	return string(output)
}

func (s shellSite) status(t *testing.T) poolStatus {
	return readStatus(s.onWitness(t.Context(), "status --json"))
}

// awaitStatus returns the witness's status once a condition holds of it.
func (s shellSite) awaitStatus(t *testing.T, what string, holds func(poolStatus) bool) (status poolStatus) {
	t.Helper()
	eventually(t, what, func() (bool, any) {
		status = s.status(t)
		return holds(status), status
	})
	return status
}
