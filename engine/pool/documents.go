package pool

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// MaxDocuments bounds the bytes of all documents together, each with documentRoom for itself: whoever comes back gets them in one piece.
const (
	MaxDocuments = 4 << 20
	documentRoom = 64
)

func compareKeys(a, b model.DocumentKey) int {
	return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.VM, b.VM), cmp.Compare(a.Number, b.Number))
}

func (s *State) findDocument(key model.DocumentKey) (int, bool) {
	return slices.BinarySearchFunc(s.documents, key, func(d model.Document, key model.DocumentKey) int { return compareKeys(d.DocumentKey, key) })
}

// Document returns the document with this key; its Revision is 0 if there is none.
func (s *State) Document(key model.DocumentKey) model.Document {
	if i, found := s.findDocument(key); found {
		return s.documents[i]
	}
	return model.Document{DocumentKey: key}
}

// Documents returns all documents in the order of member, VM and number: those of the pool first. The caller must not change the slice;
// Apply may.
func (s *State) Documents() []model.Document { return s.documents }

// DocumentKey returns the key of the document that the change writes.
func (c *Change) DocumentKey() model.DocumentKey {
	key := model.DocumentKey{Node: c.Node, VM: c.VM, Number: c.Number}
	if c.Kind.ForVM() {
		key.Node = model.NoNode
	}
	return key
}

// checkDocument returns why a document cannot be written, or nil. A VM's may be written before the VM exists. One that comes with the
// VM takes the place of whatever is there.
func (s *State) checkDocument(change *Change) error {
	key := change.DocumentKey()
	before := s.Document(key)
	switch {
	case !s.members.All().Has(change.By):
		return ErrProposer
	case key.Node != model.NoNode && key.VM != 0 || len(change.Data) > model.MaxDocument:
		return ErrDocument
	case key.Node != model.NoNode && !s.members.All().Has(key.Node):
		return fmt.Errorf("%w: %d", ErrMember, key.Node)
	case change.Kind == KindDocument && before.Revision != uint64(change.Expect):
		return fmt.Errorf("%w: its revision is %d, not %d", ErrRevision, before.Revision, change.Expect)
	}
	return s.checkRoom(len(change.Data)-len(before.Data), 1)
}

// checkRoom returns an error unless a number of documents can grow by some bytes in all.
func (s *State) checkRoom(growth, documents int) error {
	size := growth + documents*documentRoom
	for i := range s.documents {
		size += len(s.documents[i].Data) + documentRoom
	}
	if size > MaxDocuments && growth > 0 {
		return fmt.Errorf("%w: %d bytes of %d", ErrNoRoom, size, MaxDocuments)
	}
	return nil
}

// maxData bounds a change's Data. KindDocuments has room for one document of the largest size and some small ones.
func (k Kind) maxData() int {
	if k == KindDocuments {
		return model.MaxDocument + 1<<10
	}
	return model.MaxDocument
}

// Together returns the command that carries out several of kind CommandDocument in one entry of the log, all or none. It needs
// model.Protocol9. Its Data is that version, and then each write's member, VM, number, replaced revision, length and bytes.
func Together(writes ...model.Command) model.Command {
	b := []byte{model.Protocol9}
	for i := range writes {
		w := &writes[i]
		for _, v := range [...]uint64{uint64(w.Node), uint64(w.VM), uint64(w.Number), w.Revision} {
			b = protowire.AppendVarint(b, v)
		}
		b = protowire.AppendString(b, w.Data)
	}
	return model.Command{Kind: model.CommandDocuments, Data: string(b)}
}

// Writes returns one change for each document that c writes or removes. Malformed Data of KindDocuments writes none.
func (c *Change) Writes() (writes []Change) {
	if c.Kind != KindDocuments {
		if c.Kind == KindDocument || c.Data != "" {
			return []Change{*c}
		}
		return nil
	}
	d := newDecoder([]byte(c.Data))
	for d.err == nil && d.at < len(d.data) {
		w := d.document()
		writes = append(writes, Change{
			Kind: KindDocument, By: c.By, Node: w.Node, VM: w.VM, Number: w.Number, Expect: model.Gen(w.Revision), Data: w.Data,
		})
	}
	if d.err != nil {
		return nil
	}
	return writes
}

// checkTogether returns why one of the writes of a KindDocuments is refused, or nil.
func (s *State) checkTogether(change *Change) error {
	writes, growth := change.Writes(), 0
	if len(writes) == 0 {
		return ErrDocument
	}
	for i, w := range writes {
		key := w.DocumentKey()
		if slices.ContainsFunc(writes[:i], func(other Change) bool { return other.DocumentKey() == key }) {
			return ErrDocument
		}
		if err := s.checkRecords(w); err != nil {
			return err
		}
		growth += len(w.Data) - len(s.Document(key).Data)
	}
	return s.checkRoom(growth, len(writes))
}

// write writes the change's document, or removes it.
func (s *State) write(change Change) {
	key := change.DocumentKey()
	i, found := s.findDocument(key)
	switch {
	case change.Data == "" && found:
		s.documents = slices.Delete(s.documents, i, i+1)
		return
	case change.Data == "":
		return
	case !found:
		s.documents = slices.Insert(s.documents, i, model.Document{DocumentKey: key})
	}
	s.documents[i].Revision, s.documents[i].Data = s.applied, change.Data
}

// sectionDocuments marks the section of the snapshot with the documents.
const sectionDocuments = 6

// appendDocuments appends the section of the snapshot with the documents, if there are any. It is a mark, the number of
// documents, and each one's member, VM, number, revision, length and bytes.
func appendDocuments(b []byte, documents []model.Document) []byte {
	if len(documents) == 0 {
		return b
	}
	b = protowire.AppendVarint(protowire.AppendVarint(b, sectionDocuments), uint64(len(documents)))
	for i := range documents {
		d := &documents[i]
		for _, v := range [...]uint64{uint64(d.Node), uint64(d.VM), uint64(d.Number), d.Revision} {
			b = protowire.AppendVarint(b, v)
		}
		b = protowire.AppendString(b, d.Data)
	}
	return b
}

func (d *decoder) document() model.Document {
	return model.Document{DocumentKey: model.DocumentKey{
		Node: d.node("member"), VM: model.VMID(d.below("VM", 1<<16)), Number: uint16(d.below("number of the document", 1<<16)),
	}, Revision: d.number("revision"), Data: d.text("document", model.MaxDocument)}
}

// documents reads what appendDocuments wrote.
func (d *decoder) documents(s *State) {
	d.at++ // the mark
	n := d.number("number of documents")
	if n == 0 {
		d.fail("an empty list of documents")
	}
	for ; n > 0 && d.err == nil; n-- {
		doc := d.document()
		key := doc.DocumentKey
		ordered := len(s.documents) == 0 || compareKeys(s.documents[len(s.documents)-1].DocumentKey, key) < 0
		whose := key.Node == model.NoNode || key.VM == 0 && s.members.All().Has(key.Node)
		if d.err == nil && (!ordered || !whose || doc.Revision == 0 || doc.Revision > s.applied || doc.Data == "") {
			d.fail("document %d of member %d, VM %d, with revision %d of %d", key.Number, key.Node, key.VM, doc.Revision, s.applied)
		}
		s.documents = append(s.documents, doc)
	}
}
