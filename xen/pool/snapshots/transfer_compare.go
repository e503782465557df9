package snapshots

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"

	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
)

const (
	chunk       = snapstore.Chunk
	pieceChunks = snapstore.PieceBytes / chunk
)

// query names a piece. The digests of what the host has there follow, so that both hosts read and hash at the same time. All of it,
// and the reply, is sent in little-endian binary.
//
// A query of size 0 has no digests. Its answer is an int64: for how many bytes from the offset on the holder has a hole.
type query struct {
	Disk, Size uint32
	Offset     int64
	Key        [16]byte // of the digests
}

func newQuery(span snapstore.Span) query {
	q := query{Disk: uint32(span.Disk), Size: uint32(span.Size), Offset: span.Offset}
	_, _ = rand.Read(q.Key[:]) // it never fails
	return q
}

// reply is followed by the chunks that differ.
type reply struct {
	Unreadable bool
	Differs    [pieceChunks]bool
}

// digests has the GMAC of each chunk of a piece.
type digests [pieceChunks][aes.BlockSize]byte

// digest uses GMAC as a universal hash, which is several times faster than SHA-256. The key is drawn after the data is fixed, so
// different chunks collide with a probability below 2^-115 whatever a guest writes. The blocks' CRC-32C would not do: guests' file
// systems embed the same CRC in their blocks, so that different ones collide systematically.
func (q query) digest(data []byte) (all digests, err error) {
	block, _ := aes.NewCipher(q.Key[:]) // the key has a valid size
	mac, err := cipher.NewGCM(block)
	for i := 0; i*chunk < len(data) && err == nil; i++ {
		mac.Seal(all[i][:0], make([]byte, mac.NonceSize()), nil, chunkOf(data, i))
	}
	return all, err
}

func chunkOf(data []byte, i int) []byte { return data[i*chunk : min(len(data), (i+1)*chunk)] }

// repair is a snapstore.Source that makes its target equal to the holder's snapshot, whatever that had in the suspect pieces.
type repair struct {
	conn net.Conn
	// reconnect replaces conn whenever the pieces that were asked for since have renewAfter bytes, so that TLS gets new keys.
	reconnect         func() (net.Conn, error)
	renewAfter, asked int64

	inWindow func(bytes int64, transfer func() error) error
	suspect  func(*snapstore.Piece) bool // nil: all are
	// original is the holder, if the target is a clone of a copy that nobody has written to since the instant. Otherwise it is nil.
	original     *Holder
	asksForHoles bool
}

func (r *repair) Fill(p *snapstore.Piece) error {
	if r.suspect != nil && !r.suspect(p) {
		return nil
	}
	if skipped, err := r.skipHole(p); skipped || err != nil {
		return err
	}
	if err := r.renewIfWorn(); err != nil {
		return err
	}
	r.asked += p.Size
	span := snapstore.Span{Disk: p.Disk, Offset: p.Offset, Size: p.Size}
	q := newQuery(span)
	err := send(r.conn, q)
	if err != nil {
		return err
	}
	var ours digests // they match nothing if the clone shares a bad sector with this host's copy
	present, unreadable := p.Present()
	if unreadable == nil {
		if ours, err = q.digest(present); err != nil {
			return err
		}
	}
	return r.inWindow(p.Size, func() error {
		return r.fetch(p, ours, func() bool { return unreadable == nil && r.isOriginal(span, present) })
	})
}

func (r *repair) renewIfWorn() error {
	if r.asked < r.renewAfter {
		return nil
	}
	conn, err := r.reconnect()
	if err != nil {
		return err
	}
	_ = r.conn.Close() // all its queries are answered
	r.conn, r.asked = conn, 0
	return nil
}

// skipHole skips a hole that both hosts have at a piece.
func (r *repair) skipHole(p *snapstore.Piece) (skipped bool, err error) {
	ours := p.TargetHole()
	if !r.asksForHoles || ours < snapstore.PieceBytes {
		return false, nil
	}
	var theirs int64
	if err := exchange(r.conn, query{Disk: uint32(p.Disk), Offset: p.Offset}, &theirs); err != nil {
		return false, fmt.Errorf("the transfer was interrupted: %w", err)
	}
	return p.Skip(min(ours, theirs)), nil
}

// fetch replaces the chunks whose digests differ. isOriginal decides about a piece that the holder cannot read.
func (r *repair) fetch(p *snapstore.Piece, ours digests, isOriginal func() bool) error {
	var answer reply
	err := exchange(r.conn, ours, &answer)
	if answer.Unreadable && !isOriginal() {
		return fmt.Errorf("the snapshot on the other host is damaged or unreadable within %v", p)
	}
	for in := int64(0); in < p.Size && err == nil; in += chunk {
		if answer.Differs[in/chunk] {
			extendDeadline(r.conn)
			err = p.Replace(in, r.conn)
		}
	}
	if err != nil {
		return fmt.Errorf("the transfer was interrupted: %w", err)
	}
	return nil
}

func (r *repair) Finish() error { return nil }

// isOriginal reports whether data is what the holder had before it was damaged. Checksums alone would not show that: see digest.
func (r *repair) isOriginal(span snapstore.Span, data []byte) bool {
	if r.original == nil {
		return false
	}
	blocks, err := r.original.Survey(span)
	for i, b := range blocks {
		if cmp.Or(b.Stored, b.Actual) != sums.Of(snapstore.BlockOf(data, i)) {
			return false
		}
	}
	return err == nil
}

func receiveQuery(s *snapstore.Snapshot, conn net.Conn) (q query, err error) {
	extendDeadline(conn)
	if err := binary.Read(conn, binary.LittleEndian, &q); err != nil {
		return q, err
	}
	if int(q.Disk) >= len(s.Disks) || q.Size > snapstore.PieceBytes || q.Offset < 0 || q.Offset > s.Disks[q.Disk].Size-int64(q.Size) {
		return q, errors.New("the query is outside the snapshot")
	}
	return q, nil
}

// answer is the answerer of the stream with the data.
func answer(s *snapstore.Snapshot, conn net.Conn, buffer []byte) error {
	q, err := receiveQuery(s, conn)
	if err != nil {
		return err
	}
	if q.Size == 0 {
		return send(conn, s.SparseBytes(int(q.Disk), q.Offset))
	}
	data := buffer[:q.Size]
	r := reply{Unreadable: s.ReadAt(int(q.Disk), data, q.Offset) != nil}
	ours, err := q.digest(data)
	var theirs digests
	if err := errors.Join(err, binary.Read(conn, binary.LittleEndian, &theirs)); err != nil {
		return err
	}
	for i := range ours {
		r.Differs[i] = ours[i] != theirs[i] && !r.Unreadable
	}
	err = send(conn, r)
	for i := 0; i*chunk < len(data) && err == nil; i++ {
		if r.Differs[i] {
			err = send(conn, chunkOf(data, i))
		}
	}
	return err
}

func send(conn net.Conn, message any) error {
	extendDeadline(conn)
	return binary.Write(conn, binary.LittleEndian, message)
}
