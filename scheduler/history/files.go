package history

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	stderrors "errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// Each chunk is one file, which is replaced atomically: gob in gzip, whose checksum reveals damage. A save
// writes only the chunks that have changed, usually one for each tier.

// Sealer encrypts files, because the heat map has users' keys. Without encryption it returns its input.
type Sealer interface {
	Seal(plaintext []byte, purpose string) []byte
	Open(sealed []byte, purpose string) ([]byte, error)
}

// Dir is the place of a history's files.
type Dir struct {
	Path   string
	Sealer Sealer
}

const (
	nameFormat = "%d-%d.chunk"
	// largestChunk limits a decompressed file. It is enough for thousands of stores.
	largestChunk = 64 << 20
)

func (id chunkID) name() string { return fmt.Sprintf(nameFormat, id.tier, id.index) }

func parseName(name string) (id chunkID, ok bool) {
	_, err := fmt.Sscanf(name, nameFormat, &id.tier, &id.index)
	return id, err == nil && id.name() == name && id.tier >= 0 && id.tier < len(tiers) && id.index >= 0
}

func purpose(id chunkID) string { return "history " + id.name() }

// Load reads the files, before anything is recorded. An error names those that it has skipped.
func (h *History) Load(d Dir) error {
	entries, err := os.ReadDir(d.Path)
	if stderrors.Is(err, os.ErrNotExist) {
		return nil
	}
	chunks := make(map[chunkID]*chunk)
	for _, e := range entries {
		id, ok := parseName(e.Name())
		if !ok {
			continue
		}
		if c, failure := d.read(id); failure != nil {
			err = errors.Join(err, errors.Annotate(failure, filepath.Join(d.Path, e.Name())))
		} else {
			chunks[id] = c
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.chunks = chunks
	return err
}

func (d Dir) read(id chunkID) (*chunk, error) {
	sealed, err := os.ReadFile(filepath.Join(d.Path, id.name()))
	if err != nil {
		return nil, err
	}
	return open(id, sealed, d.Sealer)
}

// open decrypts and decodes the content of a file.
func open(id chunkID, sealed []byte, keys Sealer) (*chunk, error) {
	compressed, err := keys.Open(sealed, purpose(id))
	if err != nil {
		return nil, err
	}
	c, err := decode(compressed)
	if err != nil {
		return nil, err
	}
	c.sealed = !bytes.Equal(compressed, sealed)
	return c, nil
}

func decode(compressed []byte) (*chunk, error) {
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	encoded, err := io.ReadAll(io.LimitReader(r, largestChunk)) // to the end, where the checksum is
	if err != nil {
		return nil, err
	}
	c := &chunk{}
	return c, gob.NewDecoder(bytes.NewReader(encoded)).Decode(c)
}

// Save writes the chunks that have changed, and those from before encryption was turned on or off. Only one
// goroutine may call it. It holds no lock during I/O.
func (h *History) Save(d Dir) error {
	seals := len(d.Sealer.Seal(nil, "")) > 0
	for _, id := range h.changed(seals) {
		if err := h.write(d, id, seals); err != nil {
			return err
		}
	}
	return nil
}

func (h *History) changed(seals bool) (ids []chunkID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, c := range h.chunks {
		if c.dirty || c.sealed != seals {
			ids = append(ids, id)
		}
	}
	return ids
}

func (h *History) write(d Dir, id chunkID, seals bool) (err error) {
	var encoded, compressed bytes.Buffer
	h.mu.Lock()
	c := h.chunks[id]
	if c != nil {
		c.dirty, c.sealed, err = false, seals, gob.NewEncoder(&encoded).Encode(c)
	}
	h.mu.Unlock()
	if c == nil || err != nil {
		return err
	}
	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestSpeed) // the level is valid, and a buffer never fails
	_, _ = encoded.WriteTo(w)
	_ = w.Close()
	if err = files.MakeDir(d.Path, 0o700); err == nil {
		err = files.Write(filepath.Join(d.Path, id.name()), d.Sealer.Seal(compressed.Bytes(), purpose(id)), 0o600)
	}
	if err != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		c.dirty = true
	}
	return err
}

// Expire removes the expired files, and the temporary ones that a crash has left. It needs no Sealer, and
// must not run during a Save.
func (d Dir) Expire(now time.Time) error {
	entries, err := os.ReadDir(d.Path)
	if stderrors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if id, ok := parseName(e.Name()); ok && id.expired(now) || strings.Contains(e.Name(), ".chunk.partial-") {
			err = errors.Join(err, os.Remove(filepath.Join(d.Path, e.Name())))
		}
	}
	return err
}

// RemovePlaintext removes the files that are not encrypted. Only a term has the keys to encrypt them, so a
// scheduler that led before encryption was turned on would otherwise keep users' keys for a day. It must not
// run during a Save.
func (d Dir) RemovePlaintext() error {
	entries, err := os.ReadDir(d.Path)
	if stderrors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if _, ok := parseName(e.Name()); !ok {
			continue
		}
		name := filepath.Join(d.Path, e.Name())
		plain, failure := isPlaintext(name)
		if plain {
			failure = os.Remove(name)
		}
		err = errors.Join(err, failure)
	}
	return err
}

// isPlaintext reports whether a file begins with the header of gzip.
func isPlaintext(name string) (bool, error) {
	f, err := os.Open(name)
	if err != nil {
		return false, err
	}
	_, notGzip := gzip.NewReader(f)
	return notGzip == nil, f.Close()
}
