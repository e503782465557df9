package vm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// TestRightToLaunch: an incarnation of a node launches what it proposed itself, and nothing else. It does so also if only the
// generation moved since, at the word of somebody else.
func TestRightToLaunch(t *testing.T) {
	const incarnationID = 3
	cfg := func(gen model.Gen, cause pool.Kind, by model.NodeID, incarnation uint64) pool.Config {
		return pool.Config{VM: 7, Gen: gen, Level: model.LevelFT, Homes: model.Nodes(1, 2), Primary: 2, InSync: model.Nodes(2),
			Cause: cause, By: by, Incarnation: incarnation}
	}
	promoted := cfg(5, pool.KindPromote, 2, incarnationID)
	for name, c := range map[string]struct {
		known []pool.Config
		used  bool
		want  right
	}{
		"promoted":              {known: []pool.Config{promoted}, want: right{5, 5, pool.KindPromote}},
		"in an earlier life":    {known: []pool.Config{cfg(5, pool.KindPromote, 2, incarnationID-1)}},
		"started by another":    {known: []pool.Config{cfg(5, pool.KindStart, 1, incarnationID)}},
		"bumped by another":     {known: []pool.Config{promoted, cfg(6, pool.KindBump, 3, 1)}, want: right{5, 6, pool.KindPromote}},
		"bumped twice":          {known: []pool.Config{promoted, cfg(6, pool.KindBump, 3, 1), cfg(7, pool.KindBump, 3, 1)}, want: right{5, 7, pool.KindPromote}},
		"overridden":            {known: []pool.Config{promoted, cfg(9<<32|6, pool.KindOverride, 2, incarnationID)}, want: right{5, 9<<32 | 6, pool.KindPromote}},
		"after a gap":           {known: []pool.Config{promoted, cfg(7, pool.KindBump, 3, 1)}, want: right{5, 0, pool.KindPromote}},
		"overridden with a gap": {known: []pool.Config{promoted, cfg(9<<32|7, pool.KindOverride, 1, 1)}, want: right{5, 0, pool.KindPromote}},
		"another level":         {known: []pool.Config{promoted, cfg(6, pool.KindLevel, 2, incarnationID)}, want: right{5, 0, pool.KindPromote}},
		"used":                  {known: []pool.Config{promoted, cfg(6, pool.KindBump, 3, 1)}, used: true, want: right{5, 0, pool.KindPromote}},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(2)
			n.incarnation = incarnationID
			v := n.vm()
			for i := range c.known {
				v.instance.entitle(&c.known[i])
				v.cfg = c.known[i]
				if c.used {
					v.instance.right.in = 0
				}
			}
			require.Equal(t, c.want, v.instance.right)
		})
	}
}

// TestBarredWhileOutOfService: a home may win the right to launch without having heard that the VM is out of service.
// It keeps that right until an operator has looked. It uses a right that an operator gave.
func TestBarredWhileOutOfService(t *testing.T) {
	const incarnation = 3
	for name, c := range map[string]struct {
		cause           pool.Kind
		retired, forced bool
		history         model.Gen
		barred          bool
	}{
		"in service":            {cause: pool.KindPromote},
		"promoted":              {cause: pool.KindPromote, retired: true, barred: true},
		"started":               {cause: pool.KindStart, retired: true, barred: true},
		"started by force":      {cause: pool.KindStart, retired: true, forced: true},
		"failed over":           {cause: pool.KindStart, retired: true, history: 5},
		"after a new recovery":  {cause: pool.KindStart, retired: true, history: 4, barred: true},
		"in service, by force":  {cause: pool.KindStart, forced: true},
		"in service, in a plan": {cause: pool.KindStart, history: 5},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(2)
			n.incarnation = incarnation
			v := n.vm()
			if c.retired {
				n.retired[pool.Part{Component: model.ComponentVM, VM: 7}] = true
			}
			if c.forced {
				v.instance.forced = 5
			}
			cfg := pool.Config{VM: 7, Gen: 5, Level: model.LevelFT, Homes: model.Nodes(1, 2), Primary: 2, InSync: model.Nodes(2),
				Cause: c.cause, By: 2, Incarnation: incarnation, History: c.history}
			v.instance.entitle(&cfg)
			v.cfg = cfg
			require.Equal(t, c.barred, v.instance.barred())
			if c.barred {
				clear(n.retired)
				require.False(t, v.instance.barred())
				require.Equal(t, cfg.Gen, v.instance.right.in, "the right is not lost")
			}
		})
	}
}

// TestGoesOn: what an override found is known to a node if it knew it already, or was asking for it itself; then it has the
// right that it asked for.
func TestGoesOn(t *testing.T) {
	const incarnation = 3
	known := pool.Config{VM: 7, Gen: 5, Level: model.LevelFT, Homes: model.Nodes(1, 2), Primary: 1, Secondary: 2, InSync: model.Nodes(1, 2),
		BaseEpoch: 4, Cause: pool.KindAttach, By: 1}
	override := pool.Change{Kind: pool.KindOverride, Expect: 9, By: 3, Incarnation: 8}
	does := func(cfg pool.Config, kind pool.Kind, by, node model.NodeID) pool.Config {
		next, err := pool.Check(cfg, pool.Change{Kind: kind, VM: 7, Expect: cfg.Gen, By: by, Node: node, Incarnation: incarnation})
		require.NoError(t, err)
		return next
	}
	promoted := does(known, pool.KindPromote, 2, 2)
	for name, c := range map[string]struct {
		wants bool // to be promoted
		found pool.Config
		want  bool
		right right
	}{
		"as known":                {found: known, want: true},
		"as known, and asking":    {wants: true, found: known, want: true},
		"promoted":                {wants: true, found: promoted, want: true, right: right{6, 9<<32 | 7, pool.KindPromote}},
		"promoted, and not asked": {found: promoted},
		"promoted, and more":      {wants: true, found: does(promoted, pool.KindBump, 2, 0)},
		"detached":                {wants: true, found: does(known, pool.KindDetach, 1, 2)},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(2)
			n.incarnation = incarnation
			v := n.vm()
			v.Take(&known)
			if c.wants {
				v.proposal.make(pool.Change{Kind: pool.KindPromote, Node: 2})
			}
			next := c.found.Overridden(override)
			require.Equal(t, c.want, v.GoesOn(&next))
			if c.want {
				v.Take(&next)
				require.Equal(t, c.right, v.instance.right)
			}
		})
	}
}

// TestBootsAnew: a boot of a VM that hangs was decided and an override followed: the instance of before does not go on.
func TestBootsAnew(t *testing.T) {
	n := testNode(1)
	v := n.vm()
	v.Take(&pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, InSync: model.Nodes(1), Cause: pool.KindStart, By: 1})
	v.instance.state, v.instance.gen, v.instance.right = running, 5, right{}
	v.disk.intent = model.NewBitmap(8)
	v.serve(0)
	v.proposal.make(pool.Change{Kind: pool.KindStart, Node: 1})
	booted, err := pool.Check(v.cfg, v.proposal.change)
	require.NoError(t, err)
	v.Take(&booted)
	next := booted.Overridden(pool.Change{Kind: pool.KindOverride, Expect: 9, By: 1})
	v.Take(&next)
	v.run()
	require.Equal(t, absent, v.instance.state)
	require.Nil(t, v.disk.mirror)
	require.Equal(t, v.cfg.Gen, v.instance.right.in)
}

// The host of an ft guest that hung or rebooted itself boots it, unless it cannot. At other levels there is nothing that the other home could go on
// with; what happened in an earlier configuration is forgotten, which costs one more hang at most.
func TestBootsHere(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*VM)
		boots  bool
	}{
		{"it hung", func(*VM) {}, true},
		{"it rebooted itself", func(v *VM) { v.instance.hungIn, v.instance.reboots = 0, true }, true},
		{"neither", func(v *VM) { v.instance.hungIn = 0 }, false},
		{"level ha", func(v *VM) { v.cfg.Level = model.LevelHA }, false},
		{"a later configuration", func(v *VM) { v.cfg.Gen++ }, false},
		{"the other home has it", func(v *VM) { v.cfg.Primary = 2 }, false},
		{"its copy is out of sync", func(v *VM) { v.cfg.InSync = model.Nodes(2) }, false},
		{"its copy lost what it promised", func(v *VM) { v.disk.lacks = true }, false},
		{"its disk fails", func(v *VM) { v.partner.unable = true }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := homes(1, 2)
			v.instance.hungIn = 3
			c.change(v)
			require.Equal(t, c.boots, v.bootsHere())
		})
	}
}

// TestEarlierInstance: what is told of an instance that another one has followed is not about that one.
func TestEarlierInstance(t *testing.T) {
	n := testNode(1)
	v := n.vm()
	v.cfg.Gen, v.instance.gen, v.instance.born, v.instance.state = 5, 5, 5, running
	v.instance.responding(&model.Event{Kind: model.EventResponding, VM: 7, Gen: 3})
	require.Equal(t, model.Never, v.instance.silentSince)
	v.started(&model.Event{Kind: model.EventStarted, VM: 7, Gen: 3, Flags: model.FlagError})
	require.Equal(t, running, v.instance.state)
	for _, how := range []model.Flags{0, model.FlagOff} {
		v.Event(&model.Event{Kind: model.EventDied, VM: 7, Gen: 3, Flags: how})
		require.Equal(t, running, v.instance.state)
		require.False(t, v.instance.wentOff)
	}
	v.cfg.InSync = model.Nodes(1)
	v.Overrule()
	v.instance.responding(&model.Event{Kind: model.EventResponding, VM: 7, Gen: 3})
	require.Equal(t, model.Never, v.instance.silentSince)
	v.instance.responding(&model.Event{Kind: model.EventResponding, VM: 7, Gen: 5})
	require.NotEqual(t, model.Never, v.instance.silentSince)
}

// TestRespondsAgain: a guest that was said to hang, and responds again, is as any other from then on.
func TestRespondsAgain(t *testing.T) {
	n := testNode(1)
	v := n.vm()
	v.cfg.Gen, v.instance.gen, v.instance.born, v.instance.state = 5, 5, 5, running
	v.instance.responding(&model.Event{Kind: model.EventResponding, VM: 7, Gen: 5})
	v.instance.sayHung()
	require.Equal(t, model.Gen(5), v.instance.hungIn)
	v.instance.responding(&model.Event{Kind: model.EventResponding, VM: 7, Gen: 5, Flags: model.FlagOn})
	require.Zero(t, v.instance.hungIn)
}

// TestByRight: an instance on shared storage is this host's as long as nobody else was given the VM since it was
// started. It does not matter how many lives of the daemon each asked for a generation. The node must be able to know
// it.
func TestByRight(t *testing.T) {
	cfg := func(gen model.Gen, cause pool.Kind, by, primary model.NodeID, incarnation uint64) pool.Config {
		return pool.Config{VM: 7, Gen: gen, Level: model.LevelRestart, Shared: true, Homes: model.Nodes(1, 2), Primary: primary,
			Cause: cause, By: by, Incarnation: incarnation}
	}
	start, bump, again := cfg(3, pool.KindStart, 2, 2, 1), cfg(4, pool.KindBump, 2, 2, 2), cfg(5, pool.KindBump, 2, 2, 3)
	override := pool.Change{Kind: pool.KindOverride, Expect: 9, By: 1, Incarnation: 8}
	over := func(c pool.Config) pool.Config { return c.Overridden(override) }
	after := over(again)
	after.Gen, after.Cause, after.By = after.Gen+1, pool.KindBump, 2
	claimed, back := cfg(4, pool.KindClaim, 1, 1, 1), cfg(5, pool.KindClaim, 2, 2, 2)
	for name, c := range map[string]struct {
		known []pool.Config
		gen   model.Gen // of the instance
		want  bool
	}{
		"just started":              {[]pool.Config{start}, 3, true},
		"a life later":              {[]pool.Config{start, bump}, 3, true},
		"two lives later":           {[]pool.Config{start, bump, again}, 3, true},
		"all in one step, one seen": {[]pool.Config{bump, again}, 3, true},
		"only the last is seen":     {[]pool.Config{again}, 3, false},
		"one before the last":       {[]pool.Config{again}, 4, true},
		"booted anew, then a life":  {[]pool.Config{start, cfg(4, pool.KindStart, 2, 2, 1), again}, 3, true},
		"claimed":                   {[]pool.Config{start, claimed}, 3, false},
		"claimed and claimed back":  {[]pool.Config{start, claimed, back, cfg(6, pool.KindStart, 2, 2, 2)}, 3, false},
		"and started since":         {[]pool.Config{start, claimed, back, cfg(6, pool.KindStart, 2, 2, 2)}, 6, true},
		"a gap, then a life":        {[]pool.Config{start, cfg(6, pool.KindBump, 2, 2, 3), cfg(7, pool.KindBump, 2, 2, 4)}, 3, false},
		"older than what is known":  {[]pool.Config{start}, 2, true},
		"overridden":                {[]pool.Config{start, over(start)}, 3, true},
		"overridden a life later":   {[]pool.Config{start, bump, over(bump)}, 3, true},
		"only the override is seen": {[]pool.Config{over(start)}, 3, true},
		"overridden, and a life":    {[]pool.Config{start, bump, again, over(again), after}, 3, true},
		"overridden elsewhere":      {[]pool.Config{start, over(back)}, 3, false},
		"overridden when claimed":   {[]pool.Config{start, over(claimed)}, 3, false},
		"from a later generation":   {[]pool.Config{start}, 4, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(2)
			v := n.vm()
			v.instance.gen = c.gen
			for i := range c.known {
				v.storage.follow(&c.known[i])
				v.cfg = c.known[i]
			}
			require.Equal(t, c.want, v.ByRight())
		})
	}
}

// TestOverruled: what remains of an instance when an override discards what this host knew. It waits for the log's word,
// unless its disk is not here; the machines that follow go on with the numbers of epochs.
func TestOverruled(t *testing.T) {
	for name, c := range map[string]struct {
		inSync model.NodeSet
		want   state
		fenced bool
	}{
		"both copies":    {model.Nodes(1, 2), foreign, false},
		"the own copy":   {model.Nodes(1), foreign, false},
		"the other copy": {model.Nodes(2), absent, true},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(1)
			v := n.vm()
			v.cfg = pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, Secondary: 2, InSync: c.inSync}
			v.instance.state, v.instance.gen, v.disk.state = running, 5, open
			v.disk.intent = model.NewBitmap(8)
			v.serve(40)
			n.out.Reset()

			v.Overrule()
			require.Equal(t, c.want, v.instance.state)
			require.Equal(t, c.fenced, noticed(n, model.NoticeFenced))
			require.Nil(t, v.disk.mirror)
			require.Equal(t, closed, v.disk.state, "operations under way end with the copy's reopening")
			if c.want == foreign {
				v.cfg = pool.Config{VM: 7, Gen: 1<<32 | 6, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, InSync: model.Nodes(1)}
				v.takeOver()
				require.Greater(t, v.pairing.primary.Epoch(), model.Epoch(41), "an answer about an earlier epoch may still come")
			}
		})
	}
}

// TestAskedTwice: a request that the new machines took before the runner was told to ask everything again is one request.
func TestAskedTwice(t *testing.T) {
	n := testNode(1)
	v := n.vm()
	v.cfg = pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, InSync: model.Nodes(1)}
	v.instance.state, v.instance.gen, v.disk.state = running, 5, open
	v.disk.intent = model.NewBitmap(8)
	v.serve(0)
	ask := func(id uint64) {
		v.Event(&model.Event{Kind: model.EventRequest, VM: 7, IO: model.IO{ID: id, Op: model.OpWrite, Sector: 3, Count: 1}})
	}
	ask(1)
	ask(2)
	ask(1)
	require.Len(t, v.disk.mirror.Writes(), 2)
}

// TestTakenOverPlug: a mark that earlier machines set counts for none of the new ones. What waits passes where this host has the only
// copy, and is dropped where another one may take over.
func TestTakenOverPlug(t *testing.T) {
	for secondary, want := range map[model.NodeID]model.EffectKind{model.NoNode: model.EffectPass, 2: model.EffectDrop} {
		n := testNode(1)
		v := n.vm()
		v.cfg = pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, Secondary: secondary, InSync: model.Nodes(1).With(max(secondary, 1))}
		v.instance.state, v.disk.state, v.disk.intent = foreign, open, model.NewBitmap(8)
		n.out.Reset()
		v.takeOver()
		var plug []model.EffectKind
		for _, e := range n.out.List {
			if e.Kind == model.EffectPass || e.Kind == model.EffectDrop || e.Kind == model.EffectMark || e.Kind == model.EffectHold {
				plug = append(plug, e.Kind)
			}
		}
		require.Equal(t, []model.EffectKind{want}, plug)
	}
}

// TestLateOpening: what comes of an opening that another one has followed counts no more, for any of the copies.
func TestLateOpening(t *testing.T) {
	n := testNode(1)
	v := n.vm()
	marks := model.NewBitmap(8)
	opened := func() model.Effect { return n.out.List[len(n.out.List)-1] }

	require.False(t, v.ensureDisk())
	first := opened()
	v.disk.state = closed // as when this host was dropped and became a home again
	require.False(t, v.ensureDisk())
	second := opened()
	require.NotEqual(t, first.ID, second.ID)
	v.opened(&model.Event{Kind: model.EventOpened, VM: 7, ID: first.ID, Data: marks.Bytes()})
	require.Equal(t, opening, v.disk.state)
	v.opened(&model.Event{Kind: model.EventOpened, VM: 7, ID: second.ID, Data: marks.Bytes()})
	require.Equal(t, open, v.disk.state)

	v.cfg.Recovery, v.cfg.History = 1, 4
	v.recovery.keep()
	first = opened()
	v.recovery.leave()
	v.recovery.keep()
	second = opened()
	v.recovery.event(&model.Event{Kind: model.EventRecoveryOpened, VM: 7, ID: first.ID, Gen: 4, Epoch: 2})
	require.Nil(t, v.recovery.target)
	v.recovery.event(&model.Event{Kind: model.EventRecoveryOpened, VM: 7, ID: second.ID, Gen: 4, Epoch: 3})
	_, point := v.recovery.target.Point()
	require.Equal(t, model.Epoch(3), point)
}

// TestSlowOpening: a copy that is not open after a while counts as failed until it is. It is not opened again meanwhile, and has taken then what it had
// refused.
func TestSlowOpening(t *testing.T) {
	n := testNode(1)
	v := n.vm()
	require.False(t, v.ensureDisk())
	opens := len(n.out.List)
	require.False(t, v.disk.unfit(v.partner.unable))
	n.now = n.now.Add(openPatience * settings.Mirror.IOTimeout)
	require.False(t, v.ensureDisk())
	require.True(t, v.disk.unfit(v.partner.unable))
	require.Len(t, n.out.List, opens)
	v.pairing.secondary.Checkpoint(&model.Message{Kind: model.MsgCheckpoint, From: 2, VM: 7, Gen: 1, Epoch: 1, Flags: model.FlagFull}, 0, &n.out)
	v.pairing.secondary.Sealed(1, &n.out)
	require.False(t, v.pairing.secondary.Landed())
	v.opened(&model.Event{Kind: model.EventOpened, VM: 7, ID: v.disk.opening, Data: model.NewBitmap(8).Bytes()})
	require.False(t, v.disk.unfit(v.partner.unable))
	require.True(t, v.pairing.secondary.Landed())
}
