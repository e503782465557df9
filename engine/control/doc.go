// Package control is the pool's control log. In it the members agree on what happens to VMs, and in which order.
//
// It is a thin, deterministic layer around raft.RawNode of go.etcd.io/raft/v3. That library owns the consensus. This
// package owns what the library leaves to its user: timers, storage records, snapshots, disks that forget, and the
// operator's override.
//
// # The contract
//
// One step of the node makes any of these calls and then Drain, once:
//
//	Wake, Receive, Propose, Suspect, Heard, Lines, Observe, Confirm, PeerAmnesia, ForceAlone, Change
//
//	          Drain ──► EffectPersist …   one record per step of raft
//	                    EffectSend …      After says on which record it relies
//	                    (apply's effects) they rely on the newest one
//
// At most one Receive may lie between two Drains. The runner appends records in their order. It performs an effect when
// the record that the effect relies on is durable.
//
// The runner may crash between any two effects. The records that got durable are the first ones, and Fold and New
// continue from them. Each record moves the store from one consistent state to the next, so no two records must survive
// together.
//
// An incarnation begins with Fold, New, SetSnapshot, and a Wake with the current instant. From then on NextWake says when the
// next Wake is due.
//
// apply sees the proposals of the log in order, each with its index. Indexes rise with gaps. After a restart apply sees
// again what the snapshot does not contain. It rebuilds state from that, so its effects in the world must be safe to
// repeat.
//
// # What waits for the disk
//
// Drain does not wait until a record is durable. It tells raft at once that it is (Advance). What follows from the
// record waits outside. So the log in memory runs ahead of the disk, and a crash takes it back.
//
// That is safe, because nothing leaves this member that relies on what a crash can take:
//
//   - Votes, requests for votes, and acknowledgements of entries rely on the newest record with a term, a vote, a floor
//     or entries. So nobody counts what this member could forget.
//   - A leader counts its own entries and its own vote at once, durable or not. What it sends as leader relies on the
//     newest record. So others hear neither of the entries nor of a commit that counted them before that record is
//     durable, and nobody acknowledges an entry that its leader may not have. The same record says whose
//     acknowledgements made the commit (Amnesia, 2).
//   - Raft permits a leader to send entries before they are durable here. This package does not: members assume that
//     the sender of an entry has it, and would take a leader that crashed for one that forgot.
//   - What apply asks for relies on the record that calls the entry committed, not only on the record that holds the
//     entry. The next incarnation needs that knowledge. A member that does not know that it took a VM over might acknowledge
//     checkpoints of the old primary.
//   - A proposal binds nobody, nor does a pre-vote or its answer. They rely on no record here. The node has them wait
//     for the newest decision that it applied, because a proposal may assume that earlier decisions were carried out.
//   - Position is what Persisted has confirmed, so a heartbeat waits for nothing either.
//
// A record that only raises the commit need not be durable before something relies on it. If a crash takes it, the next
// incarnation applies those entries when a leader says again that they are committed.
//
// A guest never waits for the system disk unless the log is deciding something about it, and a failover writes up to four records in
// sequence. Slow syncs therefore delay decisions, but violate no rule.
//
// # Time and chance
//
// Raft's own elections use crypto/rand and ticks. Here only leaders get ticks. Followers campaign from this package's
// seeded timers. timer.go says why the rest of raft's randomness has no effect.
//
// A member campaigns in three cases:
//
//   - It suspects its leader. Then failover costs detection and two round trips. The first of the voters that are heard
//     campaigns at once, and the others follow one by one, so that they do not split the votes. A witness waits a
//     moment longer, so that a host leads.
//   - The leader has been silent for ElectionTimeout, whatever the cause.
//   - There is no leader. Then it campaigns again and again, at random distances. Votes that come too late make them longer.
//
// A member that is content with its leader keeps a request for a pre-vote until it is not. Hence nobody deposes a
// leader that a quorum hears. For the same reason it does not delay the election if members notice a failure in
// different orders.
//
// When two members cannot hear each other, a third one that hears both passes their messages on, and the leader stays.
// It does the same for a line that loses most messages. Members give up a leader that has such lines to a majority
// (lines.go). They also give up one at a recovery site, if they are a majority without it (remote.go).
//
// A link counts as bad once 8 of the last 32 heartbeats are missing, and until at most 2 are. Members start an election after three
// quarters of the failure detection timeout, so a failover rarely has to wait for one.
//
// # Amnesia
//
// Raft assumes that a voter never forgets a vote or an acknowledgement. A disk that was replaced, rolled back, or lied
// about a flush breaks that silently. Suppose that A leads, that A and W store x, and that B is cut off. So x is
// committed. W comes back without x, and A dies. B and W are a majority, elect B, and x is gone.
//
// The protection:
//
//  1. Every member keeps its peak: the highest term and index that it ever persisted. The peak never falls, although a
//     log may be cut. Position returns it as far as it is durable, and heartbeats carry that.
//  2. Members remember the most they know of each other's peak (Observe, Known). They learn it from acknowledgements
//     and votes themselves. So whoever counted one knows it, and stores it in the same record as the commit or term
//     that relied on it. Heartbeats spread it.
//  3. A member that starts is in probation. It ignores the log until one peer has told it what that peer remembers of
//     it (Confirm). One is enough, and peers in probation may answer. Otherwise a pool that starts as a whole would
//     wait for ever. A pool of one voter has nobody to ask.
//  4. If a peer remembers more than the disk holds, the member has amnesia. It records a floor: the highest term in
//     which it can have promised anything. Then it moves its own term to floor + 1. From then on raft refuses
//     everything from terms up to the floor. The refusal makes a leader give up its term if it counts on what was
//     forgotten. PeerAmnesia only makes that quicker.
//  5. While its log ends in a term up to the floor, the member neither votes nor campaigns.
//
// Why that is enough: let x be committed in a term up to the floor. A majority M stored it, and M includes the
// forgetful W. Only a majority V without W can elect a leader of a term above the floor. M and V have a member in
// common, which is not W. That member has x, and the rule for votes makes the leader have it.
//
// The same holds when several members forgot. There may then be no such V, and the pool stops rather than lose x.
//
// W's log can end in a term above the floor in one way only: W copies such a leader's log up to an entry of the
// leader's own term. Then W has everything before that entry, x too, and may vote. W really has what it acknowledges to
// such a leader earlier, so that counts.
//
// The limits:
//
//   - The peer that confirms must know. Suppose that only one member knew, told nobody, and is gone at that moment.
//     Then nobody can notice that a disk went back. The others may then commit other entries in place of the forgotten ones.
//     They almost always do so in another term (skipTerms), so the two logs contradict each other when the member that knew returns.
//     Those who follow the other log's leader start over as after an override, but first let it learn what they remember.
//   - The sender of a vote or acknowledgement may forget it while it is on its way. So a node drops messages from
//     earlier lives of a member, once it has heard a later one. It compares model.Message.Incarnation, and for a
//     message that was passed on model.Message.ID, the author's incarnation.
//   - An answer to Confirm must be younger than this member's start.
//
// A leader's heartbeat may count on entries that are not here, or on an acknowledgement of which this member knows
// nothing. The member treats that as knowledge of its peak too, whenever it comes. The second case matters when a
// member that forgot has followed an old leader since: it has other entries in those places.
//
// # Members
//
// Members vote or learn. A learner gets every entry and may propose, and nothing waits for it. Voters are few, so that
// decisions are cheap. Change replaces one member at a time, and begins no change before the last one is decided:
//
//	         Learn             Vote
//	nobody ─────────► learner ─────────► voter
//	  ▲      Remove      │ ▲     Learn     │
//	  └──────────────────┘ └───────────────┘
//
// A change is an entry of the log and counts from where it is applied. Two successive configurations differ in one
// voter. So every majority of the one shares a member with every majority of the other, which is what raft needs. This
// is why the leader proposes no second change while one is undecided.
//
// Only a learner that has the log becomes a voter. The last two voters stay, because one alone would have nobody to
// tell it what it forgot.
//
// The arguments above hold with changes in between:
//
//   - Amnesia, one change. Let a majority M of one configuration commit x in a term up to the floor. Let V, without the
//     forgetful W, elect a leader above the floor under the same configuration or the next. M and V share a member,
//     which is not W.
//   - Amnesia, more changes. Each of them is an entry behind x that such a majority stored. Whoever can be elected
//     under the later configuration has that entry, and with it x, step by step.
//   - Learners that forget. What a learner acknowledged counts from the moment when it votes. The leader knows of it,
//     and so notices a learner that forgets as it notices a voter.
//   - Old configurations. W may remember one. It neither votes nor campaigns before it has the log of a leader above
//     the floor, and the configuration with it.
//   - Pre-votes. Members that are content hold back every request. So a member that was removed or made a learner, and
//     does not know it yet, disturbs nobody. While there is no leader it may ask, and wins only with a log that lacks
//     nothing committed.
//   - Answers of learners. A learner answers requests, as raft demands, because it may not know yet that it votes. The
//     configuration of the one who asks decides who counts.
//   - Relays. Learners pass messages on like voters.
//   - Leaders. A leader that stops being a voter steps down when it applies that. The voters that apply it do not wait
//     until they notice its silence.
//
// # The override
//
// ForceAlone rewrites the configuration to this member alone, at an operator's word. It replaces the log by a snapshot
// one index behind its end. The snapshot's term belongs to an era of its own (era.go), far above all known terms. No
// other log can match that entry. So a leader sends the snapshot to everybody who returns, and with it the new
// configuration.
//
// Change then brings members back, first as learners. A member that went on elsewhere finds its own commits
// contradicted. It starts over from nothing (startOver), because the operator decided that they are void.
//
// If both sides are given the override, the higher era wins, and the other side's decisions are lost. The higher log
// wins as a whole, for these reasons:
//
//   - Only members whose log is of an era use the terms of that era. Amnesia keeps the others from voting and
//     campaigning, however they got into such a term.
//   - Each log of an era descends from the snapshot of the one override that began it. So within an era raft's own
//     argument holds.
//   - No entries are equal between two eras, so nobody ever appends entries of one era to a log of the other.
//   - The leader of the higher era finds no common entry, and sends its snapshot. What the lower era committed is below
//     that snapshot or contradicted. Members refuse the leader of the lower era by its term.
//
// Those who were declared dead may be a majority of the voters that they know. They return without a word of the
// override in their logs. Until a leader whom they know sends them the new log, nothing in raft stops them from
// deciding among themselves.
//
// The term tells them, because only an override begins an era. A member can learn of a position in a higher era from
// anybody's heartbeat, or from what a third one remembers. Then it puts a floor under its own log, as after amnesia. It
// neither votes nor leads before it has the other log.
//
// Those who return may also reveal that a member had forgotten entries before its own override. That member sets no floor, because
// nothing in its era relies on them, and as the only voter it could never get above one. It still reports WentBack. So members
// say from which era they remember an index (KnownByEra).
//
// One gap remains: who returns while nobody there knows of the override cannot know of it either. docs/dev/protocol.md says how the pool
// then keeps both histories.
package control
