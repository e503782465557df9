package events

import (
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
)

// template is how a notice is reported: what happened, what it means, what to do. The words in braces are the fields of a subject;
// {about} is the VM and its host, or else the member, and {start} is the command that starts the VM.
type template struct {
	weight Weight
	text   string
}

// subject is what a notice is about. other is the VM's other host, and self this member.
type subject struct{ vm, node, other, self, link, detail string }

func (t template) format(s subject) string {
	about := s.node
	if s.vm != "" {
		about = s.vm + " on " + s.node
	}
	if text, cut := strings.CutSuffix(t.text, ": {detail}"); cut && s.detail == "" {
		t.text = text + "."
	}
	return strings.NewReplacer(
		"{vm}", s.vm, "{node}", s.node, "{other}", s.other, "{self}", s.self, "{about}", about,
		"{link}", s.link, "{detail}", s.detail, "{start}", api.Command("start", s.vm),
	).Replace(t.text)
}

// Tells reports whether members report a kind of notice, given by its name, as an event.
func Tells(kind string) bool {
	k, known := model.ParseNotice(kind)
	_, reported := templates[k]
	return known && reported
}

// templates has all notices that become events. The answer to an order is reported by whoever submitted it.
var templates = map[model.NoticeKind]template{
	model.NoticeSuspected: {Warning, "{node} is silent on all links. Its VMs go on elsewhere if they have a copy there."},
	model.NoticeHeard:     {Normal, "{node} is back."},
	model.NoticeLinkDown:  {Warning, "Link {link} between {self} and {node} is down. One more failure may cut them off. Check the cable."},
	model.NoticeLinkUp:    {Normal, "Link {link} between {self} and {node} works again."},

	model.NoticeExposed:    {Warning, "{vm} has one copy only, on {node}. If {node} fails now, it stops. The other copy is mended by itself when its host is there."},
	model.NoticeProtected:  {Normal, "{vm} is redundant: {node} and {other} have all of it."},
	model.NoticeDegraded:   {Warning, "The copy of {vm} on {node} is not up to date any more. It is mended by itself when {node} can."},
	model.NoticePromoted:   {Normal, "{vm} went on at {node}, from memory."},
	model.NoticeStarted:    {Normal, "{vm} was booted at {node}."},
	model.NoticeStateLost:  {Critical, "{vm} has to boot although its level promises more: its memory was lost. What it had written is there."},
	model.NoticeHung:       {Warning, "{vm} did not respond for too long and is booted anew at {node}."},
	model.NoticeRebooted:   {Normal, "{vm} rebooted itself, and is booted at {node}."},
	model.NoticeFenced:     {Detail, "What still ran of {vm} on {node} was ended, because {vm} goes on elsewhere."},
	model.NoticeLevel:      {Normal, "{vm} has level {detail} from now on."},
	model.NoticeOff:        {Normal, "{vm} is off. It stays off until: {start}"},
	model.NoticeUnwritable: {Critical, "{node} cannot write to its own disk, and takes no part until it can: {detail}. Look at that disk, or make room on it."},
	model.NoticeForgotten:  {Normal, "{vm} is not protected any more. Its disks stay where they are."},
	model.NoticeRehomed:    {Normal, "The second copy of {vm} is on {node} from now on."},
	model.NoticeMoving:     {Normal, "{vm} moves to {node}, as the rules want it: {detail}"},

	model.NoticeFaultCounted: {Detail, "A failure was counted: {detail} of {about}."},
	model.NoticeRetired:      {Warning, "{about} ({detail}) failed too often and is out of service. Mend it, then: holdfast clear"},
	model.NoticeCleared:      {Normal, "Everything that had failed too often is in service again."},
	model.NoticeDiskFault:    {Warning, "A disk of {vm} on {node} does not work. {vm} goes on with the other copy if there is one. Look at the disk."},
	model.NoticeDiskLost:     {Critical, "The disk of {vm} on {node} cannot be trusted: {detail}."},
	model.NoticeDamaged:      {Warning, "The disk of {vm} on {node} returned wrong data, or none, where nobody had asked for them. They are copied from the other host. If that comes again, replace the disk."},
	model.NoticeDiffers:      {Critical, "The disk of {vm} on {node} had something else than that on the other host, and knew of no error. It gets what the other one has. Look at the disk and the memory of {node}."},
	model.NoticeMended:       {Detail, "What was wrong on the disk of {vm} on {node} is right again: {detail}."},
	model.NoticeUnmended:     {Critical, "Both copies of {vm}'s disk have wrong data in the same place: {detail}. What the guest cannot read there any more is lost. Replace the disks, and get it from a backup."},
	model.NoticeResync:       {Detail, "The copy of {vm} on {node} is being brought up to date."},
	model.NoticeCopied:       {Detail, "The copy of {vm} on {node} lacks nothing more."},
	model.NoticeAttached:     {Detail, "The copy of {vm} on {node} is up to date."},
	model.NoticeRedirected:   {Warning, "{vm} uses the disk or network of {node}, because that of its own host is broken. Look at it."},
	model.NoticeDirect:       {Normal, "{vm} uses its own host's disk and network again."},

	model.NoticeMaintenance: {Normal, "{node} is in maintenance. Its VMs move away if they can."},
	model.NoticeEvacuated:   {Normal, "No VM runs on {node} any more: it can be worked on. Afterwards: holdfast resume {node}"},
	model.NoticeResumed:     {Normal, "{node} is in use again."},
	model.NoticeJoined:      {Normal, "{node} belongs to the pool."},
	model.NoticeLeaving:     {Normal, "{node} gives up its copies and leaves."},
	model.NoticeLeft:        {Normal, "{node} does not belong to the pool any more."},
	model.NoticeVoter:       {Detail, "{node} has a vote."},
	model.NoticeLearner:     {Detail, "{node} has no vote any more."},
	model.NoticeProposed:    {Detail, "{self} asks the pool to decide about {about}: {detail}"},

	model.NoticeRefused: {Detail, "Not possible now for {about}, and tried again: {detail}"},

	model.NoticeNoQuorum: {Critical, "{self} hears no majority of the pool, so nothing moves or starts. Bring another member back, or its links: holdfast status"},
	model.NoticeAmnesia:  {Warning, "The disk of {node} lost a part of the pool's log. {node} has no vote until it has learnt it again. Look at that disk."},
	model.NoticeClone:    {Critical, "A second machine has the key of {node} and is refused: {detail}. Switch it off."},
	model.NoticeOutgrown: {Critical, "{node} is too old to follow the pool and runs nothing: {detail}. Upgrade it."},
	model.NoticeOverride: {Critical, "An operator overrode the rules on {node}: {detail}"},

	model.NoticeDiverged:  {Detail, "The copy of {vm} on {node} has diverged, and is kept."}, // its alarm says what to do
	model.NoticeDiscarded: {Warning, "An operator discarded the diverged copy of {vm} on {node}."},

	model.NoticePolicyBroken: {Warning, "A rule about {about} does not hold: {detail}"},
	model.NoticePolicyKept:   {Normal, "The rule about {about} holds again: {detail}"},

	model.NoticeClaimed:   {Normal, "{vm} belongs to {node} now, and starts there when it has certainly stopped elsewhere."},
	model.NoticeReleased:  {Normal, "{vm} has stopped on its old host."},
	model.NoticeUnrenewed: {Critical, "{node} cannot reach the pool in time, and its watchdog will reset it. That keeps VMs on shared disks from running twice."},
	model.NoticeReset:     {Warning, "The watchdog has reset {node}: it could not reach the pool."},

	model.NoticeRecoveryPoint: {Normal, "The recovery copy of {vm} on {node} is as new as it is to be."},
	model.NoticeRecoveryLate:  {Warning, "The recovery copy of {vm} on {node} is too old: {detail}. Look at the line to it."},
	model.NoticeOverflow:      {Detail, "{vm} writes faster than the line to its recovery copy on {node} takes it."},
	model.NoticeFailedOver:    {Critical, "An operator started {vm} on {node} from its recovery copy."},
	model.NoticeFailedBack:    {Normal, "{vm} is back at its own hosts, on {node}."},
	model.NoticeTested:        {Normal, "The recovery copy of {vm} on {node} was tested, and serves."},
	model.NoticeTestFailed:    {Warning, "The recovery copy of {vm} on {node} was tested, and does not serve. Have it made anew."},
}

// witnessSuspected replaces NoticeSuspected for a member that has no VMs.
var witnessSuspected = template{Warning, "The witness {node} is silent on all links. If a host fails meanwhile, its VMs may have to wait for the witness."}

// maintainedSuspected replaces it for a host whose VMs were moved away.
var maintainedSuspected = template{Normal, "{node} is in maintenance, and off or about to be."}
