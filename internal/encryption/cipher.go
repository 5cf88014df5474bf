package encryption

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/pingcap/errors"
)

// LabelSize is the size of a label: the ID of a data key (8 bytes, big-endian), and 32 bytes of random salt.
const LabelSize = 8 + 32

// KeyOf returns the ID of a label's data key.
func KeyOf(label []byte) uint64 { return binary.BigEndian.Uint64(label) }

// UnknownKeyError means that data is encrypted under a key that the saved keys lack. The data is not damaged.
type UnknownKeyError struct{ ID uint64 }

func (e *UnknownKeyError) Error() string {
	return fmt.Sprintf("it is encrypted under the data key %016x, which is missing: the file of data keys is lost, "+
		"an older copy, or that of other data", e.ID)
}

// newLabel returns a label that was never used before, or nil if new data is not encrypted.
func (k *Keys) newLabel() []byte {
	if id := k.Current(); id != 0 {
		return append(binary.BigEndian.AppendUint64(make([]byte, 0, LabelSize), id), random(LabelSize-8)...)
	}
	return nil
}

// keyFor derives the key of a label. use separates the keys of different ciphers.
func (k *Keys) keyFor(label []byte, use string) ([]byte, error) {
	key := k.now().find(KeyOf(label))
	if key == nil {
		return nil, &UnknownKeyError{KeyOf(label)}
	}
	return derive(key.Secret, label[8:], use, len(key.Secret)), nil
}

func derive(secret, salt []byte, use string, length int) []byte {
	return must(hkdf.Key(sha256.New, secret, salt, "shoal "+use, length))
}

func newGCM(key []byte) cipher.AEAD {
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key))))
}

// must panics on an error that only an invalid length or a missing current key can cause.
func must[T any](v T, err error) T {
	if err != nil {
		panic("encryption: " + err.Error())
	}
	return v
}

// Stream is AES-CTR for one file, with the offset as the counter. It is safe for concurrent use.
//
// Its user must never write two different texts at one offset (S28): their XOR would be that of the
// plaintexts. A file that is written again needs a new Stream.
type Stream struct {
	label []byte
	block cipher.Block
}

// NewStream returns a stream with a new key, or nil if new data is not encrypted.
func (k *Keys) NewStream() *Stream {
	if label := k.newLabel(); label != nil {
		return must(k.OpenStream(label))
	}
	return nil
}

// OpenStream returns the stream with a label of LabelSize bytes. An error is an *UnknownKeyError.
func (k *Keys) OpenStream(label []byte) (*Stream, error) {
	key, err := k.keyFor(label, "stream")
	if err != nil {
		return nil, err
	}
	return &Stream{bytes.Clone(label), must(aes.NewCipher(key))}, nil
}

// Label returns what must be stored with the file.
func (s *Stream) Label() []byte { return s.label }

// Key returns the ID of the stream's data key, or 0 for nil.
func (s *Stream) Key() uint64 {
	if s == nil {
		return 0
	}
	return KeyOf(s.label)
}

// XOR encrypts or decrypts the bytes at an offset. dst is src, or does not overlap it.
func (s *Stream) XOR(dst, src []byte, offset int64) {
	var counter [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(offset/aes.BlockSize))
	ctr := cipher.NewCTR(s.block, counter[:])
	skipped := counter[:offset%aes.BlockSize]
	ctr.XORKeyStream(skipped, skipped)
	ctr.XORKeyStream(dst, src)
}

// sealedMark begins a sealed record. Neither JSON nor a message of protobuf begins with a zero.
const sealedMark = "\x00SE1"

// IsSealed reports whether a record, of which the first four bytes are enough, is sealed.
func IsSealed(record []byte) bool { return bytes.HasPrefix(record, []byte(sealedMark)) }

// SealedKey returns the ID of a record's data key, or 0 for plaintext.
func SealedKey(record []byte) uint64 {
	if !IsSealed(record) || len(record) < len(sealedMark)+LabelSize {
		return 0
	}
	return KeyOf(record[len(sealedMark):])
}

// Seal encrypts and authenticates a record with AES-GCM, which adds 72 bytes. If new data is not encrypted,
// it returns the record itself, which therefore must not begin with a zero byte. Open needs the same purpose,
// so that a record cannot pass for one of another kind.
func (k *Keys) Seal(record []byte, purpose string) []byte {
	label := k.newLabel()
	if label == nil {
		return record
	}
	gcm := newGCM(must(k.keyFor(label, "record")))
	sealed := slices.Grow([]byte(sealedMark), LabelSize+len(record)+gcm.Overhead())
	return gcm.Seal(append(sealed, label...), nil, record, []byte(purpose))
}

// ErrForged means that a sealed record is damaged, or was sealed for another purpose.
var ErrForged = errors.NewNoStackError("a sealed record is damaged")

// Open is the inverse of Seal. It returns a record that is not sealed as it is. An error is ErrForged or an
// *UnknownKeyError.
func (k *Keys) Open(sealed []byte, purpose string) ([]byte, error) {
	if !IsSealed(sealed) {
		return sealed, nil
	}
	if sealed = sealed[len(sealedMark):]; len(sealed) < LabelSize {
		return nil, ErrForged
	}
	key, err := k.keyFor(sealed[:LabelSize], "record")
	if err != nil {
		return nil, err
	}
	record, err := newGCM(key).Open(nil, nil, sealed[LabelSize:], []byte(purpose))
	if err != nil {
		return nil, ErrForged
	}
	return record, nil
}

// Pseudonym returns a replacement for a name that reveals nothing of it. It depends on the first data key, so
// no rotation changes it. There must be saved keys.
func (k *Keys) Pseudonym(name string) string {
	return hex.EncodeToString(derive(k.now().Keys[0].Secret, nil, "name "+name, 16))
}
