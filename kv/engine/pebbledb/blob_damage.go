package pebbledb

import (
	"encoding/binary"
	stderrors "errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Damage of a blob file. Pebble cannot report it: it panics if the footer is damaged, or if a rewrite finds a
// damaged block. Therefore blobFile verifies what pebble reads, before pebble does, and returns an error that
// pebble does not recognise as damage.

const (
	blobSuffix = ".blob"
	// blobFooter is the size of a blob file's footer. It begins with the checksum of its other bytes.
	blobFooter = 38
)

// blobDamage is an error of a damaged blob file.
type blobDamage struct{ path, cause string }

func (e *blobDamage) Error() string { return fmt.Sprintf("%s is damaged: %s", e.path, e.cause) }

// isDamage reports whether an error of pebble is due to a damaged file.
func isDamage(err error) bool {
	var blob *blobDamage
	return pebble.IsCorruptionError(err) || stderrors.As(err, &blob)
}

// blobFile is a blob file that is read.
type blobFile struct {
	vfs.File
	disk *disk
	path string
	// blocks is the size of the blocks before the footer.
	blocks int64
}

// openBlob verifies the footer.
func (d *disk) openBlob(f vfs.File, path string) (vfs.File, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, firstError(err, f.Close())
	}
	b := &blobFile{File: f, disk: d, path: path, blocks: info.Size() - blobFooter}
	footer := make([]byte, blobFooter)
	if b.blocks < 0 {
		err = b.damaged(fmt.Sprintf("it has only %d bytes", info.Size()))
	} else if _, err = f.ReadAt(footer, b.blocks); err == nil {
		err = b.verify(append(footer[4:], footer[:4]...), b.blocks)
	}
	if err != nil {
		return nil, firstError(err, f.Close())
	}
	return b, nil
}

// ReadAt verifies a block. Pebble always reads whole blocks.
func (b *blobFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := b.File.ReadAt(p, at)
	if err == nil && at < b.blocks {
		err = b.verify(p, at)
	} else if n < len(p) && stderrors.Is(err, io.EOF) {
		err = b.damaged(cutOff(p, at))
	}
	return n, err
}

// verify checks bytes that end with their checksum, and reports their damage.
func (b *blobFile) verify(p []byte, at int64) error {
	if intact(p) {
		return nil
	}
	return b.damaged(mismatch(p, at))
}

// intact reports whether bytes end with their checksum. Pebble's own check searches a damaged block for a
// flipped bit, which takes seconds.
func intact(p []byte) bool {
	kind, sum := len(p)-block.TrailerLen, block.Checksummer{Type: block.ChecksumTypeCRC32c}
	return kind >= 0 && sum.Checksum(p[:kind], p[kind]) == binary.LittleEndian.Uint32(p[kind+1:])
}

func mismatch(p []byte, at int64) string {
	return fmt.Sprintf("checksum mismatch in the %d bytes at %d", len(p), at)
}

func (b *blobFile) damaged(cause string) error {
	err := &blobDamage{b.path, cause}
	b.disk.blobDamaged(err)
	return err
}

func isBlob(path string) bool { return strings.HasSuffix(path, blobSuffix) }

// blobDamaged reports a damaged blob file with the ranges of the tables that refer to it.
func (d *DB) blobDamaged(err *blobDamage) {
	if !d.opts.SurviveDamage {
		d.fault.fail(err)
		return
	}
	if !d.disk.serving.Load() { // pebble is being opened and has no tables yet
		d.noteDamage(err.path, []keyrange.Range{{}}, err)
		return
	}
	if spans := d.spansOf(d.opts.FS.PathBase(err.path)); len(spans) > 0 { // else no data needs the file any more
		d.noteDamage(err.path, spans, err)
	}
}

// spansOf returns the first and last keys of the tables that are stored in a file, or refer to it.
func (d *DB) spansOf(file string) (spans []keyrange.Range) {
	version, release := holdVersion(d, d.pdb.DebugCurrentVersion)
	if release == nil {
		return nil
	}
	defer release()
	for _, level := range version.Levels {
		for table := range level.All() {
			uses := table.TableBacking.DiskFileNum.String()+tableSuffix == file
			for _, ref := range table.BlobReferences {
				blob, ok := version.BlobFiles.Lookup(ref.FileID)
				uses = uses || ok && blob.String()+blobSuffix == file
			}
			if uses {
				spans = append(spans, keyrange.Range{Start: table.Smallest().UserKey, End: table.Largest().UserKey})
			}
		}
	}
	return spans
}
