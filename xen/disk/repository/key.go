package repository

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

// maxObject bounds an object, compressed or not. The largest is the index of a VM with 256 TiB.
const maxObject = 32 << 20

// Key is a recovery key: an identity of age. Its recipient is as secret as itself, so nobody else can make a backup that it opens.
type Key struct {
	identity *age.X25519Identity
	hashKey  [sha256.Size]byte
}

// NewKey returns a random key.
func NewKey() Key {
	//lint:ignore SA1019 A quantum computer would need the recipient, which no file has. The age of Debian opens no other kind.
	identity, _ := age.GenerateX25519Identity() // crypto/rand never fails
	return keyOf(identity)
}

// ParseKey reads the text of a key file, which may have comments.
func ParseKey(text string) (Key, error) {
	var lines []string
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, strings.ToUpper(line))
		}
	}
	identity, err := age.ParseX25519Identity(strings.Join(lines, ""))
	if err != nil { // it may quote the text
		return Key{}, errors.New("that is not one complete recovery key, which is a line that begins with AGE-SECRET-KEY-1")
	}
	return keyOf(identity), nil
}

func keyOf(identity *age.X25519Identity) Key {
	return Key{identity, sha256.Sum256([]byte("Holdfast hash key\n" + identity.String()))}
}

// Secret returns the text that ParseKey reads.
func (k Key) Secret() string { return k.identity.String() }

// File returns the text that an administrator saves. age accepts it too.
func (k Key) File() string {
	return fmt.Sprintf("# Recovery key %s of Holdfast. Without it, no other pool can restore the backups.\n%s\n", k.Fingerprint(), k.Secret())
}

// Fingerprint names a key without revealing it.
func (k Key) Fingerprint() string { return fmt.Sprintf("%.4x", k.mac([]byte("fingerprint"))) }

// hash returns that of an object, which is the hash of those of its blocks.
func (k Key) hash(data []byte) (_ [sha256.Size]byte, blocks blockHashes) {
	var all []byte
	for i := 0; i < len(data); i += blockBytes {
		sum := k.mac(data[i:min(len(data), i+blockBytes)])
		if all = append(all, sum[:]...); i < PieceBytes {
			copy(blocks[i/blockBytes][:], sum[:])
		}
	}
	return k.mac(all), blocks
}

// mac is keyed, so that the name of an object does not show whether a VM has some known data.
func (k Key) mac(data []byte) [sha256.Size]byte {
	mac := hmac.New(sha256.New, k.hashKey[:])
	mac.Write(data)
	return [sha256.Size]byte(mac.Sum(nil))
}

// coders may be used concurrently.
type coders struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
}

// zstd returns the coders. Their options are valid, and age detects damage.
func (r *Repository) zstd() *coders {
	r.once.Do(func() {
		r.coders.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false), zstd.WithWindowSize(mib))
		r.coders.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxObject))
	})
	return &r.coders
}

// scratch has the buffers of one object on its way. They are pooled, because clearing new ones would take a fifth of the time.
type scratch struct {
	plain              []byte
	compressed, sealed bytes.Buffer
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// seal compresses and encrypts. The result belongs to s.
func (k Key) seal(c *coders, s *scratch, data []byte) ([]byte, error) {
	s.compressed.Reset()
	s.compressed.Grow(c.encoder.MaxEncodedSize(len(data)))
	s.sealed.Reset()
	w, err := age.Encrypt(&s.sealed, k.identity.Recipient())
	if err != nil {
		return nil, err
	}
	_, err = w.Write(c.encoder.EncodeAll(data, s.compressed.AvailableBuffer()))
	err = errors.Join(err, w.Close())
	return s.sealed.Bytes(), err
}

// errOtherKey is a kind of damage, because only the caller knows whether another key could be the right one.
var errOtherKey = fmt.Errorf("%w, or has another key", ErrDamaged)

// open is the reverse of seal.
func (k Key) open(c *coders, s *scratch, sealed []byte) ([]byte, error) {
	s.compressed.Reset()
	r, err := age.Decrypt(bytes.NewReader(sealed), k.identity)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, errOtherKey
	}
	if err == nil {
		_, err = io.Copy(&s.compressed, r)
	}
	if err == nil {
		s.plain, err = c.decoder.DecodeAll(s.compressed.Bytes(), s.plain[:0])
	}
	if err != nil {
		return nil, ErrDamaged
	}
	return s.plain, nil
}
