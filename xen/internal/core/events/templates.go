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
	model.NoticeSuspected: {Warning, "{node} is unreachable on all links. Its VMs fail over if another host has a copy."},
	model.NoticeHeard:     {Normal, "{node} is reachable again."},
	model.NoticeLinkDown:  {Warning, "Link {link} between {self} and {node} is down. One more failure may disconnect them. Check the cable."},
	model.NoticeLinkUp:    {Normal, "Link {link} between {self} and {node} is up again."},

	model.NoticeExposed:    {Warning, "{vm} has only one copy, on {node}, and stops if {node} fails. Resync starts automatically when the other host is available and in service."},
	model.NoticeProtected:  {Normal, "{vm} is redundant: {node} and {other} are in sync."},
	model.NoticeDegraded:   {Warning, "The copy of {vm} on {node} is out of sync. Resync starts automatically when {node} is available and in service."},
	model.NoticePromoted:   {Normal, "{vm} resumed on {node} from its last checkpoint."},
	model.NoticeStarted:    {Normal, "{vm} was booted on {node}."},
	model.NoticeStateLost:  {Critical, "{vm} has to reboot despite its level, because its memory state was lost. What it wrote to disk is intact."},
	model.NoticeHung:       {Warning, "{vm} was unresponsive for too long and is being restarted on {node}."},
	model.NoticeRebooted:   {Normal, "{vm} rebooted itself and is booting on {node}."},
	model.NoticeFenced:     {Detail, "The old instance of {vm} on {node} was destroyed, because {vm} now runs elsewhere."},
	model.NoticeLevel:      {Normal, "{vm} now has level {detail}."},
	model.NoticeOff:        {Normal, "{vm} is off. To start it: {start}"},
	model.NoticeUnwritable: {Critical, "{node} cannot write to its system disk, and stays out of the pool until it can: {detail}. Check that disk, or free some space on it."},
	model.NoticeForgotten:  {Normal, "{vm} is no longer protected. Its disks were not deleted."},
	model.NoticeRehomed:    {Normal, "The second copy of {vm} is now on {node}."},
	model.NoticeMoving:     {Normal, "{vm} is moving to {node} to satisfy the placement rules: {detail}"},

	model.NoticeFaultCounted: {Detail, "A fault was counted: {detail} of {about}."},
	model.NoticeRetired:      {Warning, "{about} ({detail}) failed too often and is out of service. Repair it, then run: holdfast clear"},
	model.NoticeCleared:      {Normal, "All components that had failed too often are back in service."},
	model.NoticeDiskFault:    {Warning, "A disk of {vm} on {node} has failed. {vm} continues on the other copy, if there is one. Check the disk."},
	model.NoticeDiskLost:     {Critical, "The disk of {vm} on {node} cannot be trusted: {detail}."},
	model.NoticeDamaged:      {Warning, "A scrub found corrupt or unreadable blocks on the disk of {vm} on {node}. They are being repaired from the other host. If this happens again, replace the disk."},
	model.NoticeDiffers:      {Critical, "A scrub found that the disk of {vm} on {node} differs from the other copy, although it reported no error. It is being repaired from the other host. Check the disk and the memory of {node}."},
	model.NoticeMended:       {Detail, "The corrupt blocks on the disk of {vm} on {node} were repaired: {detail}."},
	model.NoticeUnmended:     {Critical, "Both copies of {vm}'s disk are corrupt in the same place: {detail}. What the guest cannot read there is lost. Replace the disks, and restore the data from a backup."},
	model.NoticeResync:       {Detail, "Resync of the copy of {vm} on {node} has started."},
	model.NoticeCopied:       {Detail, "Resync of the copy of {vm} on {node} has copied all data."},
	model.NoticeAttached:     {Detail, "The copy of {vm} on {node} is in sync."},
	model.NoticeRedirected:   {Warning, "{vm} uses the disk or network of {node}, because that of its own host has failed. Check its own host."},
	model.NoticeDirect:       {Normal, "{vm} uses its own host's disk and network again."},

	model.NoticeMaintenance: {Normal, "{node} is in maintenance. Its VMs are migrated away where possible."},
	model.NoticeEvacuated:   {Normal, "No VMs run on {node} now, so it is safe to work on it. Afterwards run: holdfast resume {node}"},
	model.NoticeResumed:     {Normal, "{node} is back in service."},
	model.NoticeJoined:      {Normal, "{node} has joined the pool."},
	model.NoticeLeaving:     {Normal, "{node} is handing over its copies and leaving the pool."},
	model.NoticeLeft:        {Normal, "{node} has left the pool."},
	model.NoticeVoter:       {Detail, "{node} is now a voting member."},
	model.NoticeLearner:     {Detail, "{node} is no longer a voting member."},
	model.NoticeProposed:    {Detail, "{self} proposes a change for {about}: {detail}"},

	model.NoticeRefused: {Detail, "A change for {about} is not possible now and will be retried: {detail}"},

	model.NoticeNoQuorum: {Critical, "{self} has no quorum, so no VM can fail over or start. Restore another member or the links to it; see holdfast status."},
	model.NoticeAmnesia:  {Warning, "The disk of {node} lost part of the pool's log. {node} does not vote until it has caught up. Check that disk."},
	model.NoticeClone:    {Critical, "A second machine has the key of {node} and is refused: {detail}. Switch it off."},
	model.NoticeOutgrown: {Critical, "The Holdfast release on {node} is too old for the pool, so it runs nothing: {detail}. Upgrade it."},
	model.NoticeOverride: {Critical, "An operator overrode the safety rules on {node}: {detail}"},

	model.NoticeDiverged:  {Detail, "The copy of {vm} on {node} has diverged and is being kept."}, // its alarm says what to do
	model.NoticeDiscarded: {Warning, "An operator discarded the diverged copy of {vm} on {node}."},

	model.NoticePolicyBroken: {Warning, "A placement rule for {about} is violated: {detail}"},
	model.NoticePolicyKept:   {Normal, "The placement rule for {about} is satisfied again: {detail}"},

	model.NoticeClaimed:   {Normal, "{vm} is now assigned to {node}, and starts there once it is certain to have stopped elsewhere."},
	model.NoticeReleased:  {Normal, "{vm} has stopped on its old host."},
	model.NoticeUnrenewed: {Critical, "{node} cannot renew its lease, and its watchdog will reset it. This keeps VMs on shared storage from running twice."},
	model.NoticeReset:     {Warning, "The watchdog reset {node} because it could not reach the pool."},

	model.NoticeRecoveryPoint: {Normal, "The recovery copy of {vm} on {node} meets its recovery point objective."},
	model.NoticeRecoveryLate:  {Warning, "The recovery copy of {vm} on {node} is older than its target, so a fail-over would lose more than planned. Check the link to {node}, its disk, and the bandwidth limit."},
	model.NoticeOverflow:      {Detail, "{vm} writes faster than the link to its recovery copy on {node} can carry."},
	model.NoticeFailedOver:    {Critical, "An operator started {vm} on {node} from its recovery copy. The writes that this copy lacked are lost."},
	model.NoticeFailedBack:    {Normal, "{vm} has failed back to its own hosts and runs on {node}."},
	model.NoticeTested:        {Normal, "The recovery copy of {vm} on {node} passed its test."},
	model.NoticeTestFailed:    {Warning, "The recovery copy of {vm} on {node} failed its test, so a fail-over may not work. The events on {node} say why."},
}

// witnessSuspected replaces NoticeSuspected for a member that has no VMs.
var witnessSuspected = template{Warning, "The witness {node} is unreachable on all links. If a host fails now, its VMs may not fail over until the witness is back."}

// maintainedSuspected replaces it for a host whose VMs were moved away.
var maintainedSuspected = template{Normal, "{node} is in maintenance, and is off or shutting down."}
