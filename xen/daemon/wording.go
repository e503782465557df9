package daemon

import (
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// saying is how a notice is told: who, what, what it means, what to do. In its text the words in braces stand for what the
// notice is about; {other} is the VM's other host, {self} this member.
type saying struct {
	weight v1.Event_Weight
	text   string
}

const (
	detail   = v1.Event_DETAIL
	normal   = v1.Event_NORMAL
	warning  = v1.Event_WARNING
	critical = v1.Event_CRITICAL
)

// sayings are all notices that people are told. The answers to orders are told by those who gave them.
var sayings = map[model.NoticeKind]saying{
	model.NoticeSuspected: {warning, "{node} is silent on all links. Its VMs go on elsewhere if they have a copy there."},
	model.NoticeHeard:     {normal, "{node} is back."},
	model.NoticeLinkDown:  {warning, "Link {link} between {self} and {node} is down. One more failure may cut them off. Check the cable."},
	model.NoticeLinkUp:    {normal, "Link {link} between {self} and {node} works again."},

	model.NoticeExposed:    {warning, "{vm} has one copy only, on {node}. If {node} fails now, it stops. The other copy is mended by itself when its host is there."},
	model.NoticeProtected:  {normal, "{vm} is redundant: {node} and {other} have all of it."},
	model.NoticeDegraded:   {warning, "The copy of {vm} on {node} is not up to date any more. It is mended by itself when {node} can."},
	model.NoticePromoted:   {normal, "{vm} went on at {node}, from memory."},
	model.NoticeStarted:    {normal, "{vm} was booted at {node}."},
	model.NoticeStateLost:  {critical, "{vm} has to boot although its level promises more: its memory was lost. What it had written is there."},
	model.NoticeHung:       {warning, "{vm} did not respond for too long and is booted anew at {node}."},
	model.NoticeRebooted:   {normal, "{vm} rebooted itself, and is booted at {node}."},
	model.NoticeFenced:     {detail, "What still ran of {vm} on {node} was ended, because {vm} goes on elsewhere."},
	model.NoticeLevel:      {normal, "{vm} has level {detail} from now on."},
	model.NoticeOff:        {normal, "{vm} is off. It stays off until: {start}"},
	model.NoticeUnwritable: {critical, "{node} cannot write to its own disk, and takes no part until it can: {detail}. Look at that disk, or make room on it."},
	model.NoticeForgotten:  {normal, "{vm} is not protected any more. Its disks stay where they are."},
	model.NoticeRehomed:    {normal, "The second copy of {vm} is on {node} from now on."},
	model.NoticeMoving:     {normal, "{vm} moves to {node}, as the rules want it: {detail}"},

	model.NoticeFaultCounted: {detail, "A failure was counted: {detail} of {about}."},
	model.NoticeRetired:      {warning, "{about} ({detail}) failed too often and is out of service. Mend it, then: holdfast clear"},
	model.NoticeCleared:      {normal, "Everything that had failed too often is in service again."},
	model.NoticeDiskFault:    {warning, "A disk of {vm} on {node} does not work. {vm} goes on with the other copy if there is one. Look at the disk."},
	model.NoticeDiskLost:     {critical, "The disk of {vm} on {node} cannot be trusted: {detail}."},
	model.NoticeDamaged:      {warning, "The disk of {vm} on {node} returned wrong data, or none, where nobody had asked for them. They are copied from the other host. If that comes again, replace the disk."},
	model.NoticeDiffers:      {critical, "The disk of {vm} on {node} had something else than that on the other host, and knew of no error. It gets what the other one has. Look at the disk and the memory of {node}."},
	model.NoticeMended:       {detail, "What was wrong on the disk of {vm} on {node} is right again: {detail}."},
	model.NoticeUnmended:     {critical, "Both copies of {vm}'s disk have wrong data in the same place: {detail}. What the guest cannot read there any more is lost. Replace the disks, and get it from a backup."},
	model.NoticeResync:       {detail, "The copy of {vm} on {node} is being brought up to date."},
	model.NoticeCopied:       {detail, "The copy of {vm} on {node} lacks nothing more."},
	model.NoticeAttached:     {detail, "The copy of {vm} on {node} is up to date."},
	model.NoticeRedirected:   {warning, "{vm} uses the disk or network of {node}, because that of its own host is broken. Look at it."},
	model.NoticeDirect:       {normal, "{vm} uses its own host's disk and network again."},

	model.NoticeMaintenance: {normal, "{node} is in maintenance. Its VMs move away if they can."},
	model.NoticeEvacuated:   {normal, "No VM runs on {node} any more: it can be worked on. Afterwards: holdfast resume {node}"},
	model.NoticeResumed:     {normal, "{node} is in use again."},
	model.NoticeJoined:      {normal, "{node} belongs to the pool."},
	model.NoticeLeaving:     {normal, "{node} gives up its copies and leaves."},
	model.NoticeLeft:        {normal, "{node} does not belong to the pool any more."},
	model.NoticeVoter:       {detail, "{node} has a vote."},
	model.NoticeLearner:     {detail, "{node} has no vote any more."},
	model.NoticeProposed:    {detail, "{self} asks the pool to decide about {about}: {detail}"},

	model.NoticeRefused: {detail, "Not possible now for {about}, and tried again: {detail}"},

	model.NoticeNoQuorum: {critical, "{self} hears no majority of the pool, so nothing moves or starts. Bring another member back, or its links: holdfast status"},
	model.NoticeAmnesia:  {warning, "The disk of {node} lost a part of the pool's log. {node} has no vote until it has learnt it again. Look at that disk."},
	model.NoticeClone:    {critical, "A second machine has the key of {node} and is refused: {detail}. Switch it off."},
	model.NoticeOutgrown: {critical, "{node} is too old to follow the pool and runs nothing: {detail}. Upgrade it."},
	model.NoticeOverride: {critical, "An operator overrode the rules on {node}: {detail}"},

	model.NoticeDiverged:  {detail, "The copy of {vm} on {node} has diverged, and is kept."}, // its alarm says what to do
	model.NoticeDiscarded: {warning, "An operator discarded the diverged copy of {vm} on {node}."},

	model.NoticePolicyBroken: {warning, "A rule about {about} does not hold: {detail}"},
	model.NoticePolicyKept:   {normal, "The rule about {about} holds again: {detail}"},

	model.NoticeClaimed:   {normal, "{vm} belongs to {node} now, and starts there when it has certainly stopped elsewhere."},
	model.NoticeReleased:  {normal, "{vm} has stopped on its old host."},
	model.NoticeUnrenewed: {critical, "{node} cannot reach the pool in time, and its watchdog will reset it. That keeps VMs on shared disks from running twice."},
	model.NoticeReset:     {warning, "The watchdog has reset {node}: it could not reach the pool."},

	model.NoticeRecoveryPoint: {normal, "The recovery copy of {vm} on {node} is as new as it is to be."},
	model.NoticeRecoveryLate:  {warning, "The recovery copy of {vm} on {node} is too old: {detail}. Look at the line to it."},
	model.NoticeOverflow:      {detail, "{vm} writes faster than the line to its recovery copy on {node} takes it."},
	model.NoticeFailedOver:    {critical, "An operator started {vm} on {node} from its recovery copy."},
	model.NoticeFailedBack:    {normal, "{vm} is back at its own hosts, on {node}."},
	model.NoticeTested:        {normal, "The recovery copy of {vm} on {node} was tested, and serves."},
	model.NoticeTestFailed:    {warning, "The recovery copy of {vm} on {node} was tested, and does not serve. Have it made anew."},
}

// silentWitness is told in place of NoticeSuspected: a witness has no VMs.
var silentWitness = saying{warning, "The witness {node} is silent on all links. If a host fails meanwhile, its VMs may have to wait for the witness."}

// awayForWork is told in place of NoticeSuspected of a host from which its VMs have moved.
var awayForWork = saying{normal, "{node} is in maintenance, and off or about to be."}

// notice takes what the engine says: an answer to an order, or something for people.
func (o *operators) notice(n *model.Notice) {
	if !o.answered(n) && !o.replay.repeats(n) {
		o.tell(n)
	}
}

// subject is what the words in braces stand for.
type subject struct{ vm, node, other, self, link, detail string }

// word puts the names into a saying.
func (s saying) word(of subject) string {
	about := of.node
	if of.vm != "" {
		about = of.vm + " on " + of.node
	}
	if text, cut := strings.CutSuffix(s.text, ": {detail}"); cut && of.detail == "" {
		s.text = text + "."
	}
	return strings.NewReplacer(
		"{vm}", of.vm, "{node}", of.node, "{other}", of.other, "{self}", of.self, "{about}", about, "{link}", of.link, "{detail}", of.detail, "{start}", api.Command("start", of.vm),
	).Replace(s.text)
}

// tell words a notice for people.
func (o *operators) tell(n *model.Notice) {
	d := o.d
	s, told := sayings[n.Kind]
	link := n.Kind == model.NoticeLinkDown || n.Kind == model.NoticeLinkUp
	if !told || link && !d.linked(n.Node, n.Link) { // the engine takes a new member for one that is on all networks
		return
	}
	if n.Kind == model.NoticeJoined && d.member(n.Node).Name == "" {
		o.nameless = o.nameless.With(n.Node)
		return
	}
	if members := d.node.Pool().Members(); n.Kind == model.NoticeSuspected && n.Node == members.Witness {
		s = silentWitness
	} else if n.Kind == model.NoticeSuspected && members.Maintenance.Has(n.Node) {
		s = awayForWork
	}
	of := subject{node: d.memberName(n.Node), self: d.memberName(d.cfg.Engine.ID), link: n.Link.String(), detail: d.named(n.Detail)}
	if n.VM != 0 {
		of.vm, of.other = d.vmName(n.VM), d.memberName(d.node.Pool().VM(n.VM).Homes.Other(n.Node))
	}
	if of.node == "" {
		of.node = of.self // the one that tells
	}
	d.measures.notice(n.Kind, of)
	o.say(s.weight, n.Kind.String(), of.vm, of.node, "%s", s.word(of))
}

// Tells reports whether members tell people of a kind of notice, by its name.
func Tells(kind string) bool {
	for k := range sayings {
		if k.String() == kind {
			return true
		}
	}
	return false
}
