package disk

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
)

// journal is the file beside a copy with the writes of one epoch that were promised to be durable before they are on the copy. Writing them again does no
// harm as long as nothing newer is there.
type journal struct {
	d    device.Device
	live bool // its writes may not be durable on the copy
	last held // the newest of them, if this life wrote them
	read bool // what an earlier life left was looked at
}

const (
	journalFile   = "epoch"
	journalFormat = "holdfast epoch 1\n"
	journalRoom   = 16 << 20  // at least
	journalBuffer = 128 << 10 // small writes share a system call, because clients wait for the seal
	writeHead     = 12

	// discardFormat is used only for an epoch with discards. The length of one has discardBit and counts sectors, and no data follow.
	discardFormat = "holdfast epoch 2\n"
	discardBit    = 1 << 31
)

// epoch describes the writes that follow in the file.
type epoch struct {
	// Made is that of the copy.
	Made model.Gen `json:"made"`
	// Bytes is how many follow, and Sum their CRC-32C.
	Bytes int64  `json:"bytes"`
	Sum   uint32 `json:"sum"`
	// Preimages is how many bytes of encoded Preimages follow those.
	Preimages int64 `json:"preimages,omitempty"`
}

var table = crc32.MakeTable(crc32.Castagnoli)

// has reports whether the journal has a write that belongs on the copy now.
func (j *journal) has(w *held) bool {
	return !j.live || j.last.session == w.session && w.seq <= j.last.seq
}

// errDiscarded is why writes are not sealed that were given up meanwhile.
var errDiscarded = errors.New("the writes were given up")

// write replaces the content, durably. What it had is durable on the copy. wanted reports whether nobody has given the writes up: else their data may
// have made room for others.
func (j *journal) write(p Place, c *Copy, writes []held, s *spill, wanted func() bool) error {
	size := int64(intentlog.HeadBytes)
	for i := range writes {
		size += writeHead + int64(writes[i].data.n)
	}
	preimages, err := c.preimagesOf(writes)
	if err != nil {
		return err
	}
	if err := j.makeRoom(p, size+int64(len(preimages))+crc32.Size); err != nil {
		return err
	}
	j.live, j.last = true, held{}
	sum, b := crc32.New(table), []byte(nil)
	out := bufio.NewWriterSize(io.MultiWriter(io.NewOffsetWriter(j.d, intentlog.HeadBytes), sum), int(min(size, journalBuffer)))
	format := journalFormat
	for i := range writes {
		w := &writes[i]
		// Once it is sealed, its extent may leave the write intent before it is on the copy. That syncs the table of changes.
		blocks, _, _ := c.span(int64(w.sector)*Sector, int(w.discard)*Sector+int(w.data.n))
		c.sums.changes.note(blocks)
		length := uint32(w.data.n)
		if w.discard > 0 {
			format, length = discardFormat, discardBit|w.discard
		}
		data, err := s.get(w.data, b)
		if err != nil {
			return err
		}
		if w.data.file != nil {
			b = data
		}
		head := binary.LittleEndian.AppendUint64(out.AvailableBuffer(), w.sector)
		_, _ = out.Write(binary.LittleEndian.AppendUint32(head, length)) // the next call repeats an error
		if _, err := out.Write(data); err != nil {
			return err
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	if !wanted() {
		return errDiscarded
	}
	e := epoch{Made: c.head.Made, Bytes: size - intentlog.HeadBytes, Sum: sum.Sum32()}
	if encoded := preimages.Encode(e.Sum); encoded != nil {
		if _, err := j.d.WriteAt(encoded, size); err != nil {
			return err
		}
		e.Preimages = int64(len(encoded))
	}
	if _, err := j.d.WriteAt(intentlog.EncodeHead(format, e), 0); err != nil {
		return err
	}
	if err := j.d.Sync(); err != nil {
		return err
	}
	j.last = writes[len(writes)-1]
	j.last.data = parcel{}
	return nil
}

// preimagesOf returns those of an epoch's writes. Discards have none.
func (c *Copy) preimagesOf(writes []held) (p Preimages, err error) {
	for i := 0; i < len(writes) && err == nil; i++ {
		if w := &writes[i]; w.discard == 0 {
			p, err = c.AddPreimages(p, w.sector, uint32(w.data.n/Sector))
		}
	}
	return p, err
}

// makeRoom opens the file, or a larger one.
func (j *journal) makeRoom(p Place, size int64) error {
	if j.d != nil && j.d.Size() >= size {
		return nil
	}
	if j.d != nil {
		err := j.void() // it is on the copy, durably
		if err == nil {
			err, j.d = j.d.Close(), nil
		}
		if err != nil {
			return err
		}
	}
	room := int64(journalRoom)
	for room < size {
		room *= 2
	}
	d, err := p.beside(journalFile, room)
	if err != nil {
		return err
	}
	j.d = d
	return p.devices().SyncFolder(p.Folder)
}

// retire makes the copy durable, and what the journal has void.
func (j *journal) retire(c *Copy) error {
	if !j.live {
		return nil
	}
	if err := c.flushWritten(); err != nil {
		return err
	}
	return j.void()
}

func (j *journal) void() error {
	if _, err := j.d.WriteAt(make([]byte, Sector), 0); err != nil {
		return err
	}
	if err := j.d.Sync(); err != nil {
		return err
	}
	j.live = false
	return nil
}

// replay puts on the copy what an earlier life has sealed. After an error it is to be done again.
func (j *journal) replay(p Place, c *Copy) (err error) {
	if j.read {
		return j.takeUp(p)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, j.close()) // else it would be in use the next time
		}
	}()
	d, err := p.devices().Open(filepath.Join(p.Folder, journalFile), intentlog.HeadBytes)
	if errors.Is(err, fs.ErrNotExist) {
		j.read = true
		return nil
	}
	if err != nil {
		return err
	}
	j.d, j.live = d, true
	e, whole, err := j.epoch()
	if err != nil {
		return err
	}
	if whole && e.Made == c.head.Made {
		if err := j.copyTo(c, e); err != nil {
			return err
		}
	}
	if err := j.retire(c); err != nil {
		return err
	}
	j.read = true
	return nil
}

// pending reports whether the journal has writes for the copy that was made in a generation. It writes nothing.
func (j *journal) pending(p Place, made model.Gen) (bool, error) {
	if j.read || j.d != nil {
		return j.live, nil
	}
	d, err := p.devices().Open(filepath.Join(p.Folder, journalFile), intentlog.HeadBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	e, whole, err := (&journal{d: d}).epoch()
	return whole && e.Made == made, errors.Join(err, d.Close())
}

// letGo closes the file. What is known of it stays, and takeUp opens it again.
func (j *journal) letGo() (err error) {
	if j.d != nil {
		err, j.d = j.d.Close(), nil
	}
	return err
}

func (j *journal) takeUp(p Place) error {
	if !j.live || j.d != nil {
		return nil
	}
	d, err := p.devices().Open(filepath.Join(p.Folder, journalFile), intentlog.HeadBytes)
	if errors.Is(err, fs.ErrNotExist) {
		j.live = false
		return nil
	}
	if err == nil {
		j.d = d
	}
	return err
}

// epoch reads what the file has. whole: it is all there. Else a loss of power came before anybody was told that it is.
func (j *journal) epoch() (e epoch, whole bool, err error) {
	head := make([]byte, intentlog.HeadBytes)
	if _, err := io.ReadFull(io.NewSectionReader(j.d, 0, intentlog.HeadBytes), head); err != nil {
		return e, false, err
	}
	format := journalFormat
	if bytes.HasPrefix(head, []byte(discardFormat)) {
		format = discardFormat
	}
	if err := intentlog.DecodeHead(head, format, &e); errors.Is(err, intentlog.ErrNewer) {
		return e, false, err
	} else if err != nil {
		return e, false, nil
	}
	sum := crc32.New(table)
	n, err := io.Copy(sum, io.NewSectionReader(j.d, intentlog.HeadBytes, e.Bytes))
	return e, n == e.Bytes && sum.Sum32() == e.Sum, err
}

func (j *journal) copyTo(c *Copy, e epoch) error {
	preimages, err := io.ReadAll(io.NewSectionReader(j.d, intentlog.HeadBytes+e.Bytes, e.Preimages))
	if err != nil {
		return err
	}
	eachWrite := func(visit WriteVisitor) error { return j.eachWrite(e.Bytes, visit) }
	if err := c.BeforeReplay(DecodePreimages(preimages, e.Sum), eachWrite); err != nil {
		return err
	}
	return eachWrite(func(sector uint64, sectors uint32, data []byte) error {
		if data == nil {
			return c.Discard(sector, sectors, false)
		}
		return c.Write(sector, data, false)
	})
}

// eachWrite visits the writes in the first n bytes of the file, in order.
func (j *journal) eachWrite(n int64, visit WriteVisitor) error {
	var head [writeHead]byte
	for r := io.NewSectionReader(j.d, intentlog.HeadBytes, n); ; {
		if _, err := io.ReadFull(r, head[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		sector, length := binary.LittleEndian.Uint64(head[:]), binary.LittleEndian.Uint32(head[8:])
		if length&discardBit != 0 {
			if err := visit(sector, length&^discardBit, nil); err != nil {
				return err
			}
			continue
		}
		data := make([]byte, length)
		if _, err := io.ReadFull(r, data); err != nil {
			return err
		}
		if err := visit(sector, length/Sector, data); err != nil {
			return err
		}
	}
}

// close leaves the file as it is. Who uses the copy next has to replay it.
func (j *journal) close() (err error) {
	if j.d != nil {
		err = j.d.Close()
	}
	*j = journal{}
	return err
}
