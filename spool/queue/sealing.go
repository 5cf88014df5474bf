package queue

import (
	"bytes"
	"encoding/json"
	stderrors "errors"
	"io"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files/records"
	"github.com/shoal-kv/shoal/internal/vfs"
)

// With encryption, the payload of each frame and each line of the file of losers is sealed by itself. So the
// files are torn, cut and appended to as without it, and may hold records of both kinds. A frame's checksum
// covers the ciphertext, so damage is found without a key.

// The purposes of sealed records.
const (
	rowsPurpose   = "spool rows"
	notesPurpose  = "spool note"
	losersPurpose = "spool loser"
)

// appendFrame appends the frame of a payload.
func (q *Queue) appendFrame(buf []byte, fill func([]byte) []byte, purpose string) []byte {
	if q.keys.Current() == 0 {
		return records.AppendFrame(buf, fill)
	}
	return records.AppendFrame(buf, func(b []byte) []byte { return append(b, q.keys.Seal(fill(nil), purpose)...) })
}

// maySeal reports whether a payload behind damage may be a sealed one of this queue.
func (q *Queue) maySeal(payload []byte) bool { return q.keys.Saved() && encryption.IsSealed(payload) }

func isUnknownKey(err error) bool {
	var unknown *encryption.UnknownKeyError
	return stderrors.As(err, &unknown)
}

// sealedLine is a line of the file of losers with encryption.
type sealedLine struct {
	Sealed []byte `json:"sealed"`
}

// IsSealedLoser reports whether a line of the file of losers is encrypted.
func IsSealedLoser(line []byte) bool { return bytes.HasPrefix(line, []byte(`{"sealed":`)) }

func sealLine(keys *encryption.Keys, line []byte) ([]byte, error) {
	if keys.Current() == 0 {
		return line, nil
	}
	line, err := json.Marshal(sealedLine{keys.Seal(bytes.TrimSpace(line), losersPurpose)})
	return append(line, '\n'), errors.WithStack(err)
}

// OpenLoser returns the plaintext of a line of the file of losers. Its errors are those of Keys.Open.
func OpenLoser(keys *encryption.Keys, line []byte) ([]byte, error) {
	if !IsSealedLoser(line) {
		return line, nil
	}
	var l sealedLine
	if json.Unmarshal(line, &l) != nil || !encryption.IsSealed(l.Sealed) {
		return nil, encryption.ErrForged
	}
	return keys.Open(l.Sealed, losersPurpose)
}

// CheckKeys returns an *encryption.UnknownKeyError if a file of rows or notes begins with a record that the
// keys cannot open. It changes nothing.
func CheckKeys(dir vfs.Dir, keys *encryption.Keys) error {
	names, err := dir.List()
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, rowsSuffix) && !strings.HasSuffix(name, notesSuffix) {
			continue
		}
		f, err := dir.Open(name)
		if err != nil {
			return errors.WithStack(err)
		}
		id, err := firstKey(f, f.Size())
		_ = f.Close() // only read
		if err == nil && id != 0 && !keys.Has(id) {
			err = &encryption.UnknownKeyError{ID: id}
		}
		if err != nil {
			return errors.Annotate(err, dir.Join(name))
		}
	}
	return nil
}

// firstKey returns the data key of a file's first record; 0 if that is in plaintext, or damaged.
func firstKey(f io.ReaderAt, size int64) (uint64, error) {
	found, err := records.Frames(func([]byte, int64, int64) bool { return false }).Next(f, 0, size)
	if found.Record == nil {
		return 0, err
	}
	return encryption.SealedKey(records.Payload(found.Record)), nil
}
