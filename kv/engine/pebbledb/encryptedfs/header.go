package encryptedfs

import (
	"bytes"
	"cmp"
	"encoding/binary"
	stderrors "errors"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
)

// The header of an encrypted file:
//
//	magic | label | CRC-32C of both, little-endian | zeros
const (
	magic      = "SHOALEN1"
	headerSize = files.DirectUnit
	checksumAt = len(magic) + encryption.LabelSize
	headerUsed = checksumAt + 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func encodeHeader(s *encryption.Stream) []byte {
	b := append(append(make([]byte, 0, headerSize), magic...), s.Label()...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))[:headerSize]
}

// content is a file that is open for reading.
type content struct {
	file vfs.File
	// skip is the size of the header, or 0 without one. stream is nil unless the header is intact.
	skip   int64
	stream *encryption.Stream
	// key is the ID of the data key. It is 0 for plaintext, and the current one for what cannot be decrypted,
	// which no copy would improve.
	key uint64
}

// open opens a file, and reads its header.
func (fs *FS) open(name string, opts ...vfs.OpenOption) (content, error) {
	f, err := fs.FS.Open(name, opts...)
	if err != nil {
		return content{}, err
	}
	c, err := fs.readHeader(f, fs.kindOf(name))
	if err != nil {
		return content{}, cmp.Or(errors.Annotate(err, name), f.Close())
	}
	return c, nil
}

func (fs *FS) readHeader(f vfs.File, k kind) (c content, err error) {
	h := make([]byte, headerUsed)
	if _, err := f.ReadAt(h, 0); err != nil && !stderrors.Is(err, io.EOF) {
		return c, err
	}
	label, marked := h[len(magic):checksumAt], bytes.HasPrefix(h, []byte(magic))
	if marked && binary.LittleEndian.Uint32(h[checksumAt:]) == crc32.Checksum(h[:checksumAt], castagnoli) {
		stream, err := fs.keys.OpenStream(label)
		return content{f, headerSize, stream, stream.Key()}, err
	}
	if !marked && !fs.keys.Has(encryption.KeyOf(label)) && !fs.keys.Whole() {
		return content{file: f}, nil
	}
	// The header is damaged. A table then reads as noise, and the engine handles that like other damage. In a
	// log, noise would pass for a torn end. Only a crash during its creation leaves nothing behind the header.
	info, err := f.Stat()
	if err == nil && k == journal && info.Size() > headerSize {
		err = errors.New("its header, which names its data key, is damaged")
	}
	return content{file: f, skip: headerSize, key: fs.keys.Current()}, err
}

func (c content) stat() (vfs.FileInfo, error) {
	info, err := c.file.Stat()
	if err != nil {
		return nil, err
	}
	return shortened{info, c.skip}, nil
}

func (c content) ReadAt(p []byte, at int64) (int, error) {
	n, err := c.file.ReadAt(p, at+c.skip)
	if c.stream != nil {
		c.stream.XOR(p[:n], p[:n], at)
	}
	return n, err
}

// shortened describes a file without its header.
type shortened struct {
	vfs.FileInfo
	by int64
}

func (s shortened) Size() int64 { return max(0, s.FileInfo.Size()-s.by) }
