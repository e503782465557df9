package node

import (
	"encoding/json"
	"log/slog"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member/link"
)

// The numbers of the documents in the pool's log. Each is JSON, to which later versions add fields.
const (
	// Of a member.
	DocumentMember          = 1
	DocumentUntilBoot       = 2
	DocumentAlarms          = 3
	DocumentInventory       = 5
	DocumentBarrier         = 6
	DocumentEndpoint        = 10
	DocumentQualification   = 11
	DocumentUnusedDisks     = 12
	DocumentEvacuees        = 13
	DocumentUnusedSnapshots = 14
	DocumentCopies          = 15
	DocumentMachine         = 16

	// Of a VM.
	DocumentDefinition       = 1
	DocumentKeptCopy         = 2
	DocumentShutdownTime     = 3
	DocumentLatencyTarget    = 4
	DocumentRecovery         = 5
	DocumentPendingConfig    = 8
	DocumentCheckpointMethod = 9
	DocumentBootFailures     = 10
	DocumentBackups          = 13
	DocumentSnapshots        = 14
	DocumentClock            = 15
	DocumentBackupChecks     = 17
	DocumentSnapshotSchedule = 20

	// Of the pool.
	DocumentInvitations      = 2
	DocumentLeavers          = 3
	DocumentStaleDisks       = 4
	DocumentFailureDetection = 5
	DocumentPolicies         = 6
	DocumentImportBarrier    = 7
	DocumentSettings         = 8
	DocumentMutes            = 9
	DocumentUsers            = 10
	DocumentAuthority        = 11
	DocumentLastDrill        = 12
	DocumentPowerDown        = 13
	DocumentOverrides        = 14
	DocumentPasswords        = 15
	DocumentDiscs            = 16
	DocumentDestinations     = 17
	DocumentRollout          = 18
	DocumentShares           = 19
	DocumentGrantOrigins     = 20
	DocumentIncremental      = 21
	DocumentRecoveryKeys     = 22
)

// MemberDocument says where a member is reached, and what it runs guests with.
type MemberDocument struct {
	link.Member
	hypervisor.Release
	// Protocol is the newest one that its engine speaks. Releases before protocol 10 do not record it.
	Protocol uint8 `json:"protocol,omitempty"`
}

// Leavers are members that have left the pool and still vote. Their own documents were deleted when they left, so without this one a
// daemon that starts could not reach them.
type Leavers map[model.NodeID]link.Member

// LeaversKey is the key of that document.
var LeaversKey = model.DocumentKey{Number: DocumentLeavers}

// Documents are the pool's, as a Node or a Snapshot has them.
type Documents interface {
	Document(model.DocumentKey) model.Document
	Read(key model.DocumentKey, v any) bool
}

// reader has the queries that a Node and a Snapshot answer in the same way. source is the one that embeds it.
type reader struct {
	source interface {
		Document(model.DocumentKey) model.Document
		Members() pool.Members
		VMs() []pool.Config
		Voters() model.NodeSet
		Others() []engine.PeerStatus
	}
	self     model.NodeID
	contacts map[model.NodeID]link.Member
	log      *slog.Logger
	caches   *caches

	duplicates []pool.Duplicate
}

// Read decodes a document into v. It returns false if there is none, or it cannot be decoded.
func (r *reader) Read(key model.DocumentKey, v any) bool {
	document := r.source.Document(key)
	if document.Revision == 0 {
		return false
	}
	if err := json.Unmarshal([]byte(document.Data), v); err != nil {
		r.log.Error("cannot decode a document of the pool", "key", key, "error", err)
		return false
	}
	return true
}

// Write returns the command that replaces the present revision of a document.
func (n *Node) Write(key model.DocumentKey, v any) model.Command {
	command := Create(key, v)
	command.Revision = n.Pool().Document(key).Revision
	return command
}

// Create returns the command that writes a document if it does not exist yet.
func Create(key model.DocumentKey, v any) model.Command {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // documents are plain data
	}
	return model.Command{Kind: model.CommandDocument, Node: key.Node, VM: key.VM, Number: key.Number, Data: string(text)}
}

// Definition returns how a VM's domain is created.
func (r *reader) Definition(id model.VMID) (definition hypervisor.Definition, known bool) {
	known = r.Read(model.DocumentKey{VM: id, Number: DocumentDefinition}, &definition)
	return definition, known
}

// DefinitionRevision returns the revision of a VM's definition, without decoding it.
func (r *reader) DefinitionRevision(id model.VMID) uint64 {
	return r.source.Document(model.DocumentKey{VM: id, Number: DocumentDefinition}).Revision
}

// Described returns a member as its own document has it.
func (r *reader) Described(id model.NodeID) (m link.Member, found bool) {
	found = r.Read(model.DocumentKey{Node: id, Number: DocumentMember}, &m)
	return m, found && m.Key != ""
}

func (r *reader) memberDocument(id model.NodeID) (MemberDocument, bool) {
	return r.caches.members.read(r, model.DocumentKey{Node: id, Number: DocumentMember})
}

// Member returns what is known of a member, from the pool's log or else from the contacts.
func (r *reader) Member(id model.NodeID) link.Member {
	if m, found := r.memberDocument(id); found {
		return m.Member
	}
	if m, known := r.Leavers()[id]; known && r.LeftVoters().Has(id) {
		return m
	}
	return r.contacts[id]
}

// Release returns what a host runs guests with, as the pool's log has it.
func (r *reader) Release(id model.NodeID) hypervisor.Release {
	m, _ := r.memberDocument(id)
	return m.Release
}

// Leavers returns those that the pool's log has.
func (r *reader) Leavers() (written Leavers) {
	r.Read(LeaversKey, &written)
	return written
}

// LeftVoters returns the members that have left and still vote.
func (r *reader) LeftVoters() model.NodeSet { return r.source.Voters() &^ r.source.Members().All() }
