package vm

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pair"
	"holdfast/engine/pool"
)

// TestHoldsVM: a home tells of the memory that it holds only if it may go on with it: otherwise the primary, which could boot the VM,
// would wait for it.
func TestHoldsVM(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*VM)
		want   bool
	}{
		"the truth":                {func(*VM) {}, true},
		"lost what it promised":    {func(v *VM) { v.disk.lacks = true }, false},
		"not in sync":              {func(v *VM) { v.cfg.InSync = model.Nodes(1) }, false},
		"before the first attach":  {func(v *VM) { v.cfg.BaseEpoch = 3 }, false},
		"on the way to ft":         {func(v *VM) { v.cfg.DiskOnly, v.cfg.BaseEpoch = true, 0 }, false},
		"in a live migration":      {func(v *VM) { v.cfg.Level, v.cfg.BaseEpoch = model.LevelHA, 0 }, true},
		"stopped in a migration":   {afterMigration(pool.KindOn), false},
		"booted after a migration": {afterMigration(pool.KindStart), false},
		"in a later generation":    {afterMigration(pool.KindAddRecovery), true},
		"a copy that is not there": {func(v *VM) { v.disk.replica = nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			v := homes(2, 1)
			v.disk.replica = mirror.NewReplica(7, settings.Mirror, nil, 1)
			v.pairing.secondary.Reset(5, &v.n().out)
			v.pairing.secondary.Checkpoint(&model.Message{Kind: model.MsgCheckpoint, From: 1, VM: 7, Gen: 3, Session: 5, Epoch: 2, Flags: model.FlagFull}, 0, &v.n().out)
			v.pairing.secondary.Sealed(2, &v.n().out)
			c.change(v)
			require.Equal(t, c.want, v.hasMemory())
		})
	}
}

// afterMigration has the target of a live migration learn of another decision.
func afterMigration(cause pool.Kind) func(*VM) {
	return func(v *VM) {
		v.cfg.Level = model.LevelHA
		next := v.cfg
		next.Gen, next.Cause = next.Gen+1, cause
		v.Take(&next)
	}
}

// TestLargerDiskEndsSession: when the disk becomes larger the home with the twin begins anew. What it holds back of the guest's writes goes: in the next
// session it could not be told from what is new.
func TestLargerDiskEndsSession(t *testing.T) {
	for name, change := range map[string]func(*pool.Config){
		"larger":     func(c *pool.Config) { c.Disk = model.Space{Extents: 9, ExtentSectors: 1} },
		"made again": func(c *pool.Config) { c.Since[1] = 4 },
	} {
		t.Run(name, func(t *testing.T) {
			v := homes(2, 1)
			v.disk.state = open
			v.pairing.secondary.Reset(5, &v.n().out)
			next := v.cfg
			next.Gen, next.InSync, next.Cause = 4, model.Nodes(1), pool.KindGrow
			change(&next)
			v.Take(&next)
			require.Zero(t, v.Follows())
			require.True(t, slices.ContainsFunc(v.n().out.List, func(e model.Effect) bool { return e.Kind == model.EffectDiscard }))
		})
	}
}

// TestCannotRun: a home says that it cannot run the VM also when its disk is out of service from the beginning. It
// says so as well when its copy lost what it had promised. Otherwise the primary would leave the VM to it.
func TestCannotRun(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*VM)
		want   bool
	}{
		"able": {func(v *VM) { v.disk.state = open }, false},
		"its disk is out of service, and was not opened": {func(v *VM) { v.n().retired[pool.Part{Component: model.ComponentDisk, Node: 2, VM: 7}] = true }, true},
		"its copy lost what it had promised":             {func(v *VM) { v.disk.state, v.disk.lacks = open, true }, true},
	} {
		t.Run(name, func(t *testing.T) {
			v := homes(2, 1)
			v.disk.intent = model.NewBitmap(settings.Mirror.Extents)
			c.change(v)
			v.keepCopy()
			require.Equal(t, c.want, v.partner.unable)
		})
	}
}

// TestOutOfServiceStays: a guest that runs, and is not to be started any more, is not ended to be started elsewhere.
func TestOutOfServiceStays(t *testing.T) {
	for name, c := range map[string]struct {
		kind   model.CommandKind
		change func(*VM)
	}{
		"migrated":    {model.CommandMigrate, func(*VM) {}},
		"handed over": {model.CommandHandOver, func(v *VM) { v.cfg.Level, v.cfg.Shared = model.LevelRestart, true }},
		"returned":    {model.CommandFailBack, func(v *VM) { v.cfg.Former = model.Nodes(2, 3) }},
	} {
		t.Run(name, func(t *testing.T) {
			v := homes(1, 2)
			n := v.n()
			v.instance.state = running
			c.change(v)
			n.retired[pool.Part{Component: model.ComponentVM, VM: 7}] = true
			in := v.HandleCommand(&model.Command{Kind: c.kind, VM: 7, Node: 2}, model.Never)
			require.Equal(t, retired, in)
			require.Zero(t, v.pendingMove.kind)
		})
	}
}

// TestCannotGoOn: a primary that gave its VM away, and hears that the other home cannot go on with it, goes on itself. That the last
// checkpoint was refused may have been lost on the way.
func TestCannotGoOn(t *testing.T) {
	for name, c := range map[string]struct {
		final   bool
		flags   model.Flags
		trouble bool
	}{
		"given away":                       {true, model.FlagCheckpoint, false},
		"given away, and it cannot":        {true, model.FlagCannotRun, true},
		"not given away, and it could not": {false, model.FlagCannotRun, false},
	} {
		t.Run(name, func(t *testing.T) {
			v := homes(1, 2)
			n := v.n()
			n.peers[2] = Peer{Incarnation: 4}
			v.instance.state, v.instance.gen, v.pairing.session, v.pairing.incarnation = running, 3, 5, 4
			v.partner.report = report{incarnation: 4, gen: 3, flags: c.flags}
			v.disk.mirror = mirror.NewPrimary(7, settings.Mirror, 1, 2, 3, model.Nodes(1), nil, 1)
			v.pairing.primary = pair.NewPrimary(7, settings.Pair, true, 0)
			v.pairing.primary.Begin(n.now, 3, 2, 5, &n.out)
			v.pairing.primary.Capture(n.now, 3, c.final, &n.out)
			require.Equal(t, c.trouble, v.pairing.troubled())
		})
	}
}

// TestRecordKeptWhileCopied: what a durable point has goes out of the other home's change record only when every write has a number there.
func TestRecordKeptWhileCopied(t *testing.T) {
	v := homes(1, 2)
	n := v.n()
	v.cfg.InSync, v.cfg.Recovery = model.Nodes(1), 3
	v.instance.state, v.instance.gen = running, 3
	marks := model.NewBitmap(settings.Mirror.Extents)
	marks.Set(4)
	v.disk.mirror = mirror.NewPrimary(7, settings.Mirror, 1, 2, 3, model.Nodes(1), marks, 1)
	told := func() bool {
		n.out.Reset()
		v.Unchanged(marks.Bytes())
		for i := range n.out.List {
			if e := &n.out.List[i]; e.Kind == model.EffectSend && e.Message.Kind == model.MsgChanged {
				return true
			}
		}
		return false
	}
	asked := func(kind model.EffectKind) uint64 {
		for i := range n.out.List {
			if e := &n.out.List[i]; e.Kind == kind {
				return e.ID
			}
		}
		require.Failf(t, "missing", "%v", kind)
		return 0
	}
	require.False(t, told(), "there is nobody")

	v.disk.mirror.Open(n.now, 5, 4, &n.out)
	v.disk.mirror.Intent(n.now, &model.Message{Kind: model.MsgIntent, From: 2, VM: 7, Session: 5, Data: model.NewBitmap(settings.Mirror.Extents).Bytes()}, &n.out)
	intent := asked(model.EffectIntent)
	require.False(t, told(), "nothing is copied yet")

	v.disk.mirror.IntentDone(n.now, intent, false, &n.out)
	require.Equal(t, mirror.Copying, v.disk.mirror.Remote())
	read := asked(model.EffectExtentRead)
	require.False(t, told(), "an extent is on its way")

	v.disk.mirror.DiskDone(n.now, read, false, &n.out)
	v.disk.mirror.Copied(n.now, &model.Message{Kind: model.MsgCopied, From: 2, VM: 7, Session: 5, ID: read}, &n.out)
	require.Equal(t, mirror.Joined, v.disk.mirror.Remote())
	require.True(t, told())
}

// TestSessionsAreFollowedOnce: a copy that is opened again does not follow a session that one before it followed. A new
// incarnation does not follow one that was opened with an earlier incarnation. What comes once more and late could not be told from
// what is new.
func TestSessionsAreFollowedOnce(t *testing.T) {
	const incarnationID = 9
	open := func(v *VM, session, primaryIncarnation, ours uint64) (intent, refused bool) {
		v.n().out.Reset()
		v.pairing.follow(&model.Message{Kind: model.MsgResync, From: 1, VM: 7, Gen: 3, Session: session, Incarnation: primaryIncarnation, ID: ours})
		for i := range v.n().out.List {
			if e := &v.n().out.List[i]; e.Kind == model.EffectSend {
				intent = intent || e.Message.Kind == model.MsgIntent
				refused = refused || e.Message.Kind == model.MsgMirrorAck && e.Message.Flags.Has(model.FlagError) && e.Message.Session == session
			}
		}
		return intent, refused
	}
	for name, c := range map[string]struct {
		reopened             bool
		session, incarnation uint64 // of the primary
		ours                 uint64 // incarnation of this node
		intent, refused      bool
	}{
		"repeated":                         {false, 5, 4, incarnationID, true, false},
		"a newer one":                      {false, 6, 4, incarnationID, true, false},
		"an older one":                     {false, 4, 4, incarnationID, false, true},
		"of another life of the primary":   {false, 4, 5, incarnationID, true, false},
		"for an earlier life":              {false, 6, 4, incarnationID - 1, false, false},
		"by a version that does not say":   {false, 6, 4, 0, true, false},
		"repeated, and the copy is new":    {true, 5, 4, incarnationID, false, true},
		"a newer one, and the copy is new": {true, 6, 4, incarnationID, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			v := homes(2, 1)
			v.n().incarnation, v.cfg.InSync = incarnationID, model.Nodes(1)
			v.disk.replica = mirror.NewReplica(7, settings.Mirror, nil, 1)
			intent, _ := open(v, 5, 4, incarnationID)
			require.True(t, intent)
			if c.reopened {
				v.disk.replica = mirror.NewReplica(7, settings.Mirror, nil, 2)
			}
			intent, refused := open(v, c.session, c.incarnation, c.ours)
			require.Equal(t, c.intent, intent)
			require.Equal(t, c.refused, refused)
			require.Equal(t, c.intent, v.disk.replica.Session() == c.session)
		})
	}
}

// TestRefusedSession: a primary whose session is refused opens another one, also with the only copy in sync.
func TestRefusedSession(t *testing.T) {
	for _, inSync := range []model.NodeSet{model.Nodes(1), model.Nodes(2), model.Nodes(1, 2)} {
		v := homes(1, 2)
		n := v.n()
		n.peers[2] = Peer{Incarnation: 4}
		v.cfg.InSync, v.instance.state, v.instance.gen, v.pairing.session, v.pairing.incarnation = inSync, running, 3, 5, 4
		v.disk.mirror = mirror.NewPrimary(7, settings.Mirror, 1, 2, 3, inSync, nil, 1)
		v.pairing.primary = pair.NewPrimary(7, settings.Pair, true, 0)
		v.disk.mirror.Open(n.now, 5, 4, &n.out)
		require.False(t, v.pairing.troubled())
		v.disk.mirror.MirrorAck(n.now, &model.Message{Kind: model.MsgMirrorAck, From: 2, VM: 7, Session: 5, Flags: model.FlagError}, &n.out)
		require.True(t, v.pairing.troubled(), "%v", inSync)
		v.disk.mirror.Disconnect(n.now, &n.out)
		v.disk.mirror.Open(n.now, 6, 4, &n.out)
		require.False(t, v.disk.mirror.Refused())
	}
}

func TestRecoveryCopyWaitsForAPlannedReboot(t *testing.T) {
	for _, rebooting := range []model.NodeSet{0, model.Nodes(3), model.Nodes(4)} {
		v := homes(1, 2)
		v.cfg.Former, v.cfg.Recovery, v.Rebooting = model.Nodes(3, 4), 3, rebooting
		v.n().peers[3], v.n().peers[4] = Peer{Incarnation: 1, Silent: true}, Peer{Incarnation: 1}
		v.n().now = v.n().now.Add(2 * v.Timing.RehomeAfter)
		v.replaceFormerHome()
		require.Equal(t, !rebooting.Has(3), v.proposal.repeated, "%v", rebooting)
	}
}
