package backup

import (
	"bytes"
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"hash/crc32"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Each JSON object of a backup ends with a field that has the checksum of all bytes before it. Without it, a
// changed digit of a timestamp would restore another moment, and no error would show that.

const (
	sealBegins = ",\n \"crc32c\": \""
	sealEnds   = "\"\n}\n"
	sealSize   = len(sealBegins) + 8 + len(sealEnds)
)

func checksum(data []byte) uint32 { return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) }

func sealOf(text []byte) []byte {
	return fmt.Appendf(nil, "%s%08x%s", sealBegins, checksum(text), sealEnds)
}

// seal returns the JSON of a struct that has at least one field, with its checksum.
func seal(v any) ([]byte, error) {
	text, err := json.MarshalIndent(v, "", " ")
	text = bytes.TrimSuffix(text, []byte("\n}"))
	return append(text, sealOf(text)...), err
}

// checkSeal returns an error if the checksum of a text is wrong, or is needed and missing.
func checkSeal(text []byte, needed bool) error {
	body := text[:max(0, len(text)-sealSize)]
	end := text[len(body):]
	if (needed || bytes.HasPrefix(end, []byte(sealBegins))) && !bytes.Equal(end, sealOf(body)) {
		return errors.New("its checksum is wrong")
	}
	return nil
}

// unseal is the inverse of seal.
func unseal(text []byte, into any) error {
	if err := checkSeal(text, true); err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// readObject reads a small object of a listing, and decodes it. Its error distinguishes damage from a wrong
// key and from a failed request.
func readObject(ctx context.Context, place *storage.Place, o storage.Object, decode func([]byte) error) error {
	if err := place.CheckKey(o); err != nil {
		return err
	}
	data, err := place.Get(ctx, o.Name)
	if storage.Interrupted(err) || stderrors.As(err, new(*storage.KeyError)) {
		return err
	}
	if err != nil {
		return errors.Annotatef(err, "%s cannot be read", place.Path(o.Name))
	}
	return errors.Annotatef(decode(data), "%s is damaged", place.Path(o.Name))
}
