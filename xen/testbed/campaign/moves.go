package campaign

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"holdfast/xen/hypervisor"
)

// moveCommands are the commands that move guests on purpose.
var moveCommands = []string{"migrate", "maintain", "leave", "fail-back"}

// shutdownTime is the least that plans allow a guest to shut down for a move.
const shutdownTime = time.Minute

// plannedMove is what a VM is owed since the preview of such a command. The move may outlast its command, so that holds until a fault
// or another command gives the guest a reason to end.
type plannedMove struct {
	command string
	guest   *guest // the VM's newest
	live    bool   // the preview said so; otherwise it may be shut down, but not crashed
	// outlasts says that the guest stays where it is if another machine fails, even if that is its target.
	outlasts bool
}

// previewMove makes the dry run of a command that moves guests, and holds the pool to it. Any other command ends what was owed.
func (w *world) previewMove(c *command) {
	w.incident = nil
	if len(c.args) == 0 || c.args[0] == "resume" || slices.Contains(c.args, "--dry-run") {
		return
	}
	if !slices.Contains(moveCommands, c.args[0]) {
		w.excuseMoves(nil)
		return
	}
	for _, v := range w.vms { // this command may move them in another way
		v.move = nil
	}
	if !w.predictable() {
		return
	}
	preview := &command{at: c.at, args: append(slices.Clone(c.args), "--dry-run")}
	if w.begin(preview, patience)(); preview.exit != 0 || !w.predictable() {
		return
	}
	live := liveInPreview(preview.text())
	for _, v := range w.vms {
		g := v.running()
		if g == nil || g.shutdown.Err() != nil || !g.m.serving() || g.m.latent || g.data != v.current || w.maySplit(g.data) ||
			time.Since(v.answered) > 3*writeInterval || g.data.temporary {
			continue
		}
		v.move = &plannedMove{command: strings.Join(c.args, " "), guest: g, live: slices.Contains(live, v.name)}
		v.move.outlasts = v.move.live && !g.m.diskFailed && !slices.Contains(c.args, "--until-boot")
	}
}

// predictable reports whether nothing that has happened so far can still end a guest.
func (w *world) predictable() bool {
	return len(w.commands) == 0 && !w.partitioned && time.Now().After(w.doubtUntil) &&
		!slices.ContainsFunc(w.machines, func(m *machine) bool { return m.latent && (m.health.Full || m.lowOnSpace || m.health.FailWrites != 0) })
}

var (
	migratesLive = regexp.MustCompile(`(\S+) migrates live`)
	migrateLive  = regexp.MustCompile(`migrate live, with a brief pause: (.*?)\.(?:\s|$)`)
)

// liveInPreview returns the VMs of which a preview says that they migrate live.
func liveInPreview(text string) (vms []string) {
	for _, found := range slices.Concat(migratesLive.FindAllStringSubmatch(text, -1), migrateLive.FindAllStringSubmatch(text, -1)) {
		vms = append(vms, strings.Fields(strings.NewReplacer(",", "", " and ", " ").Replace(found[1]))...)
	}
	return vms
}

// excuseMoves ends what guests are owed, just before a fault. lost is the machine whose daemon or power that takes, if it does nothing
// else. A guest that is not suspended has not been handed over, so it must outlast the loss of any machine but its own.
func (w *world) excuseMoves(lost *machine) {
	w.incident = nil
	for _, v := range w.vms {
		if p := v.move; p != nil {
			if state, _ := p.guest.domain.State(); !p.outlasts || lost == nil || lost == p.guest.m || p.guest.ctx.Err() != nil || state != hypervisor.Alive {
				v.move = nil
			}
		}
	}
}

// checkSuccessor is called when a guest starts.
func (w *world) checkSuccessor(g *guest) {
	p := g.vm.move
	switch {
	case p == nil:
		return
	case g.twin:
		if p.live {
			w.result.LiveMoves++
		}
	case p.live:
		w.violate(RuleHarmed, "%s boots, although the preview of %q said that it migrates live", g, p.command)
	case p.guest.poweredOff.IsZero() && (p.guest.asked.IsZero() || time.Since(p.guest.asked) < shutdownTime):
		w.violate(RuleHarmed, "%s boots after %q, and %s had not shut down", g, p.command, p.guest)
	}
	// What the pool does about a later fault depends on how far the resync is.
	p.guest, p.outlasts = g, false
}

// checkShutdown is called when a guest is asked to shut down.
func (w *world) checkShutdown(g *guest) {
	if g.asked.IsZero() {
		g.asked = time.Now()
	}
	if p := g.vm.move; p != nil && p.live && p.guest == g {
		w.violate(RuleHarmed, "%s is shut down, although the preview of %q said that it migrates live", g, p.command)
	}
}

// checkMemory is called when a client hears how many requests a guest has served. The guest counts them in its memory.
func (w *world) checkMemory(g *guest, served uint64) {
	v := g.vm
	if p := v.move; p != nil && p.guest == g && g.twin && g.firstReply.IsZero() && served <= v.served {
		w.violate(RuleHarmed, "%s has served %d requests after %q, and a client had heard of %d before", g, served, p.command, v.served)
	}
	v.served = served
}
