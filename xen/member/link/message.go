package link

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// ErrMessage is wrapped by Decode for what is no message.
var ErrMessage = errors.New("link: damaged message")

// The numbers of the fields on the wire. Later versions add numbers and never use one for something else: what a
// member does not know it leaves out.
const (
	fieldKind = iota + 1
	fieldFrom
	fieldTo
	fieldSubject
	fieldLinks
	fieldVersion
	fieldFlags
	fieldVM
	fieldCount
	fieldIncarnation
	fieldHears
	fieldGen
	fieldEpoch
	fieldSession
	fieldSeq
	fieldID
	fieldIOID
	fieldIOSector
	fieldIOCount
	fieldIOOp
	fieldIOFUA
	fieldTerm
	fieldIndex
	fieldSubjectTerm
	fieldSubjectIndex
	fieldData
	fieldSums
	fieldAlone
	fieldEarlierIndex
	fieldIODisk
	fieldParts
	fieldRun
)

// number is a place of a message and the number that stands there.
type number struct {
	get func(*model.Message) uint64
	set func(*model.Message, uint64)
}

// numbers are all fields before the data.
var numbers = [fieldData]number{
	fieldKind:         {func(m *model.Message) uint64 { return uint64(m.Kind) }, func(m *model.Message, v uint64) { m.Kind = model.MessageKind(v) }},
	fieldFrom:         {func(m *model.Message) uint64 { return uint64(m.From) }, func(m *model.Message, v uint64) { m.From = model.NodeID(v) }},
	fieldTo:           {func(m *model.Message) uint64 { return uint64(m.To) }, func(m *model.Message, v uint64) { m.To = model.NodeID(v) }},
	fieldSubject:      {func(m *model.Message) uint64 { return uint64(m.Subject) }, func(m *model.Message, v uint64) { m.Subject = model.NodeID(v) }},
	fieldLinks:        {func(m *model.Message) uint64 { return uint64(m.Links) }, func(m *model.Message, v uint64) { m.Links = uint8(v) }},
	fieldVersion:      {func(m *model.Message) uint64 { return uint64(m.Version) }, func(m *model.Message, v uint64) { m.Version = uint8(v) }},
	fieldFlags:        {func(m *model.Message) uint64 { return uint64(m.Flags) }, func(m *model.Message, v uint64) { m.Flags = model.Flags(v) }},
	fieldVM:           {func(m *model.Message) uint64 { return uint64(m.VM) }, func(m *model.Message, v uint64) { m.VM = model.VMID(v) }},
	fieldCount:        {func(m *model.Message) uint64 { return uint64(m.Count) }, func(m *model.Message, v uint64) { m.Count = uint32(v) }},
	fieldIncarnation:  {func(m *model.Message) uint64 { return m.Incarnation }, func(m *model.Message, v uint64) { m.Incarnation = v }},
	fieldHears:        {func(m *model.Message) uint64 { return uint64(m.Hears) }, func(m *model.Message, v uint64) { m.Hears = model.NodeSet(v) }},
	fieldGen:          {func(m *model.Message) uint64 { return uint64(m.Gen) }, func(m *model.Message, v uint64) { m.Gen = model.Gen(v) }},
	fieldEpoch:        {func(m *model.Message) uint64 { return uint64(m.Epoch) }, func(m *model.Message, v uint64) { m.Epoch = model.Epoch(v) }},
	fieldSession:      {func(m *model.Message) uint64 { return m.Session }, func(m *model.Message, v uint64) { m.Session = v }},
	fieldSeq:          {func(m *model.Message) uint64 { return uint64(m.Seq) }, func(m *model.Message, v uint64) { m.Seq = model.Seq(v) }},
	fieldID:           {func(m *model.Message) uint64 { return m.ID }, func(m *model.Message, v uint64) { m.ID = v }},
	fieldIOID:         {func(m *model.Message) uint64 { return m.IO.ID }, func(m *model.Message, v uint64) { m.IO.ID = v }},
	fieldIOSector:     {func(m *model.Message) uint64 { return m.IO.Sector }, func(m *model.Message, v uint64) { m.IO.Sector = v }},
	fieldIOCount:      {func(m *model.Message) uint64 { return uint64(m.IO.Count) }, func(m *model.Message, v uint64) { m.IO.Count = uint32(v) }},
	fieldIOOp:         {func(m *model.Message) uint64 { return uint64(m.IO.Op) }, func(m *model.Message, v uint64) { m.IO.Op = model.IOOp(v) }},
	fieldIOFUA:        {func(m *model.Message) uint64 { return protowire.EncodeBool(m.IO.FUA) }, func(m *model.Message, v uint64) { m.IO.FUA = protowire.DecodeBool(v) }},
	fieldTerm:         {func(m *model.Message) uint64 { return m.Position.Term }, func(m *model.Message, v uint64) { m.Position.Term = v }},
	fieldIndex:        {func(m *model.Message) uint64 { return m.Position.Index }, func(m *model.Message, v uint64) { m.Position.Index = v }},
	fieldSubjectTerm:  {func(m *model.Message) uint64 { return m.SubjectPosition.Term }, func(m *model.Message, v uint64) { m.SubjectPosition.Term = v }},
	fieldSubjectIndex: {func(m *model.Message) uint64 { return m.SubjectPosition.Index }, func(m *model.Message, v uint64) { m.SubjectPosition.Index = v }},
}

// Encode appends a message: its fields that are not zero, as protocol buffers write them.
func Encode(b []byte, m *model.Message) []byte {
	return append(announce(encodeFields(b, m), m.Data), m.Data...)
}

// encodeFields appends all of it but its data, which come last.
func encodeFields(b []byte, m *model.Message) []byte {
	for field := protowire.Number(1); field < fieldData; field++ {
		if v := numbers[field].get(m); v != 0 {
			b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
		}
	}
	if len(m.Sums) > 0 {
		b = protowire.AppendBytes(protowire.AppendTag(b, fieldSums, protowire.BytesType), m.Sums)
	}
	if m.EarlierIndex != 0 {
		b = protowire.AppendVarint(protowire.AppendTag(b, fieldEarlierIndex, protowire.VarintType), m.EarlierIndex)
	}
	if m.IO.Disk != 0 {
		b = protowire.AppendVarint(protowire.AppendTag(b, fieldIODisk, protowire.VarintType), uint64(m.IO.Disk))
	}
	if len(m.Parts) > 0 {
		b = protowire.AppendBytes(protowire.AppendTag(b, fieldParts, protowire.BytesType), m.Parts)
	}
	if m.Run != 0 {
		b = protowire.AppendVarint(protowire.AppendTag(b, fieldRun, protowire.VarintType), uint64(m.Run))
	}
	if m.Alone {
		b = protowire.AppendVarint(protowire.AppendTag(b, fieldAlone, protowire.VarintType), 1)
	}
	return b
}

// announce appends what stands before the data of a message, if it has any.
func announce(b, data []byte) []byte {
	if len(data) == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, fieldData, protowire.BytesType), uint64(len(data)))
}

// Decode is the inverse of Encode; the data of the message is that in b, and nothing else is. Errors wrap ErrMessage.
func Decode(b []byte) (*model.Message, error) {
	m := &model.Message{}
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return nil, fmt.Errorf("%w: %w", ErrMessage, protowire.ParseError(n))
		}
		b = b[n:]
		switch {
		case kind == protowire.VarintType && field < fieldData:
			var v uint64
			if v, n = protowire.ConsumeVarint(b); n >= 0 {
				numbers[field].set(m, v)
			}
		case kind == protowire.BytesType && field == fieldData:
			m.Data, n = protowire.ConsumeBytes(b)
		case kind == protowire.BytesType && field == fieldSums:
			var sums []byte
			sums, n = protowire.ConsumeBytes(b)
			m.Sums = append([]byte(nil), sums...)
		case kind == protowire.VarintType && field == fieldAlone:
			_, n = protowire.ConsumeVarint(b)
			m.Alone = true
		case kind == protowire.VarintType && field == fieldEarlierIndex:
			m.EarlierIndex, n = protowire.ConsumeVarint(b)
		case kind == protowire.VarintType && field == fieldIODisk:
			var disk uint64
			disk, n = protowire.ConsumeVarint(b)
			m.IO.Disk = uint16(disk)
		case kind == protowire.VarintType && field == fieldRun:
			var run uint64
			run, n = protowire.ConsumeVarint(b)
			m.Run = uint32(run)
		case kind == protowire.BytesType && field == fieldParts:
			var parts []byte
			parts, n = protowire.ConsumeBytes(b)
			m.Parts = append(model.Parts(nil), parts...)
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return nil, fmt.Errorf("%w: field %d: %w", ErrMessage, field, protowire.ParseError(n))
		}
		b = b[n:]
	}
	return m, nil
}
