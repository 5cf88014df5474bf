package disk

import (
	"encoding/binary"
	"strings"
)

// batchAt is the place of a batch of the raft log; file is empty for none.
type batchAt struct {
	file string
	at   int64
}

// batches follows the writes and syncs of segments, to find a batch whose damage a store must detect even
// after a power failure: one that was synced before a later batch of the same segment, which was synced too.
type batches struct {
	written, synced, covered batchAt
}

func (b *batches) write(file string, content []byte, at int64) {
	if strings.HasSuffix(file, ".seg") && len(content) >= 8 && binary.LittleEndian.Uint64(content) != 0 {
		b.written = batchAt{file, at} // zeros only prepare a segment
	}
}

func (b *batches) sync(file string) {
	if b.written.file != file || b.written == b.synced {
		return
	}
	b.covered = batchAt{}
	if b.synced.file == file && b.synced.at < b.written.at {
		b.covered = b.synced
	}
	b.synced = b.written
}

// shortestBatch is a size that every batch exceeds.
const shortestBatch = 36

// DamageLog flips a bit of a synced batch that valid batches follow, on the disk of a store that is down.
// where selects the bit, from 0 to 1. It reports whether there is such a batch. Until MendLog, an error of
// the raft log's recovery counts as a fault of the disk.
func (d *Disk) DamageLog(where float64) bool {
	fs := d.segments.fs
	if fs.covered.file == "" || d.segments.mend != nil {
		return false
	}
	file, bit := fs.covered.file, 8*fs.covered.at+int64(where*8*shortestBatch)
	d.segments.mend = func() { fs.Flip(file, bit) }
	d.segments.mend()
	return true
}

// MendLog takes back the damage, unless the store has started with it.
func (d *Disk) MendLog() {
	if d.segments.mend != nil {
		d.segments.mend()
		d.segments.mend = nil
	}
}
