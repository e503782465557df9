package operate

import (
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// createOnBothHosts gives a and b the command to create db at the same moment, and returns the hosts that were refused.
func createOnBothHosts(t *testing.T, p *daemontest.Pool) (refused []*daemontest.Member) {
	p.DelayLinks(5 * time.Millisecond)
	hosts := []*daemontest.Member{p.A, p.B}
	var commands sync.WaitGroup
	var codes [2]int
	for i, host := range hosts {
		commands.Go(func() {
			_, _, codes[i] = holdfast(t, host.Socket, "create", "db", "--disk", "256K", "--memory", "64M", "--level", "ha", "--on", host.Name())
		})
	}
	commands.Wait()
	for i, code := range codes {
		if code == exitRefused {
			refused = append(refused, hosts[i])
		}
	}
	return refused
}

// The hosts have not heard the witness since they started.
func TestSimultaneousCreatesWhileTheWitnessIsAway(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		time.Sleep(10 * time.Second)
		p.W.Stop()
		for _, host := range []*daemontest.Member{p.A, p.B} {
			host.Stop()
			host.Start()
			time.Sleep(10 * time.Second)
		}
		refused := createOnBothHosts(t, p)
		require.Len(t, refused, 1)
		refused[0].Await(func(s *v1.StatusResponse) bool {
			files, err := filepath.Glob(refused[0].Copies(".imported/*"))
			return err == nil && len(files) == 0 && len(s.Vms) == 1
		})
	})
}

func TestPendingDiskReservesItsDevice(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		device := s.A.Image("spare")
		s.fill(device, "S", diskBlocks)
		succeeds(t, s.A, "config", "db", "--add-disk", "xvdb="+device)
		protect := []string{"protect", "web", "ha", "--from", configWithDisk(t, "web", device), "--boot"}
		require.Contains(t, agrees(t, s.A, exitRefused, protect...), device)
		succeeds(t, s.A, "config", "db", "--discard")
		succeeds(t, s.A, protect...)
		awaitNothingToDo(s.A, 2)
	})
}

// web has a definition without an identity, as earlier releases wrote it, and names the device of db by another path. The log sees
// the duplicate only when the identity is recorded.
func TestDuplicateDeviceCanBeResolved(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		const db, web, definitionNumber = 1, 65, 1
		state := watchState(t, s.W)
		var definition hypervisor.Definition
		require.NoError(t, json.Unmarshal([]byte(state().Document(model.DocumentKey{VM: db, Number: definitionNumber}).Data), &definition))
		write := func(command model.Command) {
			text, err := json.Marshal(definition)
			require.NoError(t, err)
			command.VM, command.Number, command.Data = web, definitionNumber, string(text)
			command.Revision = state().Document(model.DocumentKey{VM: web, Number: definitionNumber}).Revision
			answer, err := s.W.Daemon.Ask(t.Context(), command)
			require.NoError(t, err)
			require.Equal(t, model.NoticeDone, answer.Kind, answer.Detail)
		}
		require.NoError(t, os.Symlink(s.image, s.A.Image("web")))
		config, err := os.ReadFile(configWithDisk(t, "web", s.A.Image("web")))
		require.NoError(t, err)
		identity, like := definition.Disks.Identity, state().VM(db)
		definition.Name, definition.Config = "web", string(config)
		definition.Disks.Devices[s.A.Number()], definition.Disks.Identity = s.A.Image("web"), ""
		write(model.Command{Kind: model.CommandCreate, Level: like.Level, Node: like.Primary, Homes: like.Homes, Disk: like.Disk})
		definition.Disks.Identity = identity
		write(model.Command{Kind: model.CommandDocument})

		require.Contains(t, s.B.AwaitToDo("DUPLICATE", "", "").Text, "db and web both use "+s.A.Image("web"))
		succeeds(t, s.B, "stop", "web")
		succeeds(t, s.B, "forget", "web", "--force", "--confirm", "web")
		awaitNothingToDo(s.B, 1)
		s.writes(s.A, "B", 1)
		require.Equal(t, blocks{"A": diskBlocks - 1, "B": 1}, s.holds(s.image))
	})
}

// watchState restarts a member, and returns a function that gives the newest state of its log.
func watchState(t *testing.T, m *daemontest.Member) func() *pool.State {
	var snapshot atomic.Value
	m.Stop()
	m.Hooks.Step = func(e *engine.Node) { snapshot.Store(e.Pool().Snapshot()) }
	m.Start()
	awaitRedundantDB(m)
	return func() *pool.State {
		state, err := pool.Restore(snapshot.Load().([]byte))
		require.NoError(t, err)
		return state
	}
}
