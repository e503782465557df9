package campaign

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"
)

// A record of a recovery copy's journal, as xen/FORMATS.md describes it. This file shares no code with the daemon's reader.
const recordHead, zstdFrame = 28, 2

// sealedRecords returns a reader of the compressed writes in the sealed part of a VM's recovery journal. They belong to the newest point,
// although they have yet to be applied. A journal that the daemon would reject has none.
func sealedRecords(vm string) func(*machine, string) ([]byte, error) {
	return func(_ *machine, path string) ([]byte, error) {
		if filepath.Base(path) != "recovery" || filepath.Base(filepath.Dir(path)) != vm {
			return nil, nil
		}
		journal, sum, err := sealedJournal(path)
		if err != nil {
			return nil, err
		}
		return decompress(sealedFrames(journal, sum))
	}
}

// sealedJournal returns the bytes of the journal that a state file names, and their checksum.
func sealedJournal(stateFile string) (journal []byte, sum uint32, err error) {
	head, err := os.ReadFile(stateFile)
	if err != nil {
		return nil, 0, err
	}
	var state struct {
		Segment, From, To int64
		Sum               uint32
	}
	lines := bytes.SplitN(head, []byte("\n"), 3)
	if len(lines) < 3 || json.Unmarshal(lines[1], &state) != nil || state.Segment <= 0 || state.From >= state.To {
		return nil, 0, nil
	}
	for index := state.From / state.Segment; index*state.Segment < state.To; index++ {
		segment, err := os.ReadFile(fmt.Sprintf("%s-%d", stateFile, index))
		if err != nil {
			return nil, 0, err
		}
		if int64(len(segment)) != state.Segment {
			return nil, 0, fmt.Errorf("segment %d of %s has %d bytes", index, stateFile, len(segment))
		}
		journal = append(journal, segment...)
	}
	return journal[state.From%state.Segment:][:state.To-state.From], state.Sum, nil
}

// sealedFrames returns the Zstandard frames of some records, or nil unless those are intact and have the given checksum.
func sealedFrames(records []byte, sealed uint32) (frames []byte) {
	var sum uint32
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for len(records) > recordHead {
		end := recordHead + int(binary.LittleEndian.Uint32(records[4:]))
		if end <= recordHead || end > len(records) || binary.LittleEndian.Uint32(records) != crc32.Checksum(records[4:end], castagnoli) {
			return nil
		}
		if payload := records[recordHead:end]; payload[0] == zstdFrame {
			frames = append(frames, payload[1:]...)
		}
		sum, records = crc32.Update(sum, castagnoli, records[:4]), records[end:]
	}
	if sum != sealed {
		return nil
	}
	return frames
}

func decompress(frames []byte) ([]byte, error) {
	if len(frames) == 0 {
		return nil, nil
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(frames, nil)
}
