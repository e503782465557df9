// Package journal keeps the records of a member's control log on its system disk.
//
// The file begins with a line that names the format. Each record follows as its length (4 bytes, little-endian, kind included), a
// CRC-32C of what follows (4 bytes), its kind (1 byte) and its data. A base replaces everything before it: it begins a new file,
// which takes the old one's place with the next Sync. A power loss can leave an unfinished record at the end; it was never said to
// be durable, and is cut off. Damage before the end is an error, because what follows it was relied on.
package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"strconv"
	"sync"

	"holdfast/engine/model"
)

var (
	// ErrDamaged is wrapped by Open when records are missing in the midst of the journal.
	ErrDamaged = errors.New("the journal of the pool's log is damaged; join this member to the pool again")
	// ErrNewer is wrapped by Open for a journal that a later version of Holdfast has written.
	ErrNewer = errors.New("a newer version of Holdfast has written the journal of the pool's log; install that one again")
)

const (
	// File is the log's name in the folder.
	File      = "log"
	newPrefix = "log.new-"
	format    = family + "1\n"
	family    = "holdfast journal " // its formats begin so, and their number follows
	headBytes = 8
	// largest is more than any record has; a length above it is damage.
	largest = 256 << 20
)

var table = crc32.MakeTable(crc32.Castagnoli)

// Journal is the open journal of one member. One goroutine appends; one Sync at a time may run beside it.
type Journal struct {
	storage Storage
	begun   int // files so far; it belongs to the goroutine that appends

	mu      sync.Mutex // never held across I/O
	file    *segment   // takes the records
	syncing *segment   // a Sync is at work on it, and closes it if another one has replaced it meanwhile
}

// segment is one file of the journal, from a base on.
type segment struct {
	Writer
	temporary string // its name until a Sync renames it to File; empty afterwards
}

// Open reads the journal in a folder, which need not have one, and returns its records in their order.
func Open(folder string) (*Journal, []model.Record, error) { return OpenOn(nil, folder) }

// OpenOn is Open on a given storage, for which folder is only the name in errors. A nil storage is that folder of this machine.
func OpenOn(storage Storage, folder string) (*Journal, []model.Record, error) {
	if storage == nil {
		storage = osFolder(folder)
	}
	j := &Journal{storage: storage}
	left, err := storage.Glob(newPrefix + "*")
	for _, name := range left { // they never took their place
		err = errors.Join(err, storage.Remove(name))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("journal: %w", err)
	}
	data, err := storage.Read(File)
	if errors.Is(err, fs.ErrNotExist) {
		if err := j.begin([]byte(format)); err != nil {
			return nil, nil, err
		}
		return j, nil, j.Sync()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("journal: %w", err)
	}
	records, whole, err := parse(data)
	if err != nil {
		return nil, nil, fmt.Errorf("journal %s: %w", filepath.Join(folder, File), err)
	}
	// All of it is written anew. After a sync that failed the system may show what the disk does not have. A disk that
	// takes no more has to show now, not when the pool counts on this member.
	if err := j.begin(data[:whole]); err != nil {
		return nil, nil, err
	}
	if err := j.Sync(); err != nil {
		return nil, nil, errors.Join(err, j.Close())
	}
	return j, records, nil
}

// parse returns the records of a file and how many of its bytes they take.
func parse(data []byte) (records []model.Record, whole int64, err error) {
	rest, known := bytes.CutPrefix(data, []byte(format))
	if !known && bytes.HasPrefix(data, []byte(family)) {
		return nil, 0, ErrNewer
	}
	if !known {
		return nil, 0, fmt.Errorf("%w: it begins with %.20q", ErrDamaged, data)
	}
	for len(rest) > 0 {
		r, size := next(rest)
		if size == 0 {
			if follows(rest) {
				return nil, 0, fmt.Errorf("%w: at byte %d", ErrDamaged, len(data)-len(rest))
			}
			break
		}
		if r.Kind == model.RecordBase {
			records = records[:0]
		}
		records = append(records, r)
		rest = rest[size:]
	}
	return records, int64(len(data) - len(rest)), nil
}

// next returns the record at the beginning of b and its size, 0 if there is no whole one.
func next(b []byte) (model.Record, int) {
	if len(b) < headBytes {
		return model.Record{}, 0
	}
	size := int(binary.LittleEndian.Uint32(b))
	if size < 1 || size > largest || len(b)-headBytes < size {
		return model.Record{}, 0
	}
	body := b[headBytes : headBytes+size]
	if crc32.Checksum(body, table) != binary.LittleEndian.Uint32(b[4:]) {
		return model.Record{}, 0
	}
	return model.Record{Kind: model.RecordKind(body[0]), Data: body[1:]}, headBytes + size
}

// follows reports whether something whole comes after what cannot be read at the beginning of b.
func follows(b []byte) bool {
	for i := 1; i < len(b); i++ {
		if _, size := next(b[i:]); size > 0 {
			return true
		}
	}
	return false
}

// begin goes on in a new file. Until the next Sync the old one counts.
func (j *Journal) begin(content []byte) error {
	j.begun++
	name := newPrefix + strconv.Itoa(j.begun)
	file, err := j.storage.Create(name)
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	if _, err := file.Write(content); err != nil {
		return errors.Join(fmt.Errorf("journal: %w", err), file.Close())
	}
	j.mu.Lock()
	old := j.file
	inUse := old == j.syncing
	j.file = &segment{Writer: file, temporary: name}
	j.mu.Unlock()
	switch {
	case old == nil || inUse:
		return nil
	case old.temporary != "": // nobody ever counted on it
		return errors.Join(j.storage.Remove(old.temporary), old.Close())
	}
	return old.Close()
}

func encode(b []byte, r *model.Record) []byte {
	begin := len(b)
	b = append(b, make([]byte, headBytes)...)
	b = append(append(b, byte(r.Kind)), r.Data...)
	body := b[begin+headBytes:]
	binary.LittleEndian.PutUint32(b[begin:], uint32(len(body)))
	binary.LittleEndian.PutUint32(b[begin+4:], crc32.Checksum(body, table))
	return b
}

// Append adds records. They are durable after a Sync that begins later. After an error the journal cannot be used any more: what the disk
// has of it is not known.
func (j *Journal) Append(records ...model.Record) error {
	var b []byte
	for i := range records {
		if r := &records[i]; r.Kind != model.RecordBase {
			b = encode(b, r)
			continue
		}
		b = nil
		if err := j.begin(encode([]byte(format), &records[i])); err != nil {
			return err
		}
	}
	if _, err := j.file.Write(b); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	return nil
}

// Sync makes durable what was appended before.
func (j *Journal) Sync() error {
	j.mu.Lock()
	file := j.file
	j.syncing = file
	j.mu.Unlock()

	err := file.Sync()
	if err == nil && file.temporary != "" {
		if err = j.storage.Rename(file.temporary, File); err == nil {
			file.temporary = ""
		}
	}

	j.mu.Lock()
	replaced := j.file != file
	j.syncing = nil
	j.mu.Unlock()
	if replaced {
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		return fmt.Errorf("journal: make it durable: %w", err)
	}
	return nil
}

// Close closes the file.
func (j *Journal) Close() error { return j.file.Close() }
