package segmentlog

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/pingcap/errors"
)

const noteName = "SYNCED"

// noteFile holds the number of the last batch that is known to be durable. The file itself is synced only
// with the first sync of each segment, and by Close. After a power failure it may be old, but it is never
// wrong, and it shows if the newest segment is missing.
type noteFile struct {
	file File
}

// noteBytes is the content of the file: the number and its checksum.
type noteBytes [12]byte

func encodeNote(number uint64) (b noteBytes) {
	binary.LittleEndian.PutUint64(b[:], number)
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[:8], castagnoli))
	return b
}

func (n *noteFile) write(number uint64) error {
	b := encodeNote(number)
	_, err := n.file.WriteAt(b[:], 0)
	return errors.Trace(err)
}

func (n *noteFile) sync() error { return errors.Annotatef(n.file.Sync(), "sync %s", noteName) }

// read returns 0 if there is no valid note.
func (n *noteFile) read() uint64 {
	var b noteBytes
	_, err := n.file.ReadAt(b[:], 0)
	if err != nil || crc32.Checksum(b[:8], castagnoli) != binary.LittleEndian.Uint32(b[8:]) {
		return 0
	}
	return binary.LittleEndian.Uint64(b[:])
}
