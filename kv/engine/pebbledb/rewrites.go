package pebbledb

import (
	"context"
	"encoding/binary"
	stderrors "errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Rewrites of blob files. Pebble always chooses the file with the largest share of garbage, also if the last
// rewrite of this file was useless. So after a useless rewrite the engine blocks all rewrites, removes the
// cause, and lets them continue. There are two causes:
//
//   - heal has cut a range out of a table. Pebble counts the values of that range as garbage, but a rewrite
//     keeps them, because the table's file still lists them. Each pass of reclaim.go compacts such tables.
//   - The file is damaged. A rewrite reads only the blocks with values that a table refers to. So the file
//     can be rewritten when the damaged values are rebuilt, overwritten or deleted, and compacted away.

// rewriteCategory is pebble's name for the blob files that replace others.
const rewriteCategory vfs.DiskWriteCategory = "pebble-blob-file-rewrite"

// unblockEvery is the least time between two attempts to let rewrites continue, unless data was healed.
const unblockEvery = time.Minute

// rewrites is the state of the rewrites of blob files.
type rewrites struct {
	// done counts the rewrites that have succeeded.
	done atomic.Uint64
	// begun and ended count all rewrites.
	begun, ended atomic.Uint64
	// allowance is the number of bytes that are rewritten however little garbage they have; see RewriteBlobs.
	allowance atomic.Int64
	// blocker is the path of the file whose rewrite was useless; nil while rewrites may run.
	blocker atomic.Pointer[string]
	// damaged is set while the blocker is known to have a damaged value that a table still refers to.
	damaged atomic.Bool
	// tried is the file of the last attempt to unblock, triedAt its time, and healed the number of
	// replacements before it. Only the reclaimer's goroutine uses them.
	tried   string
	triedAt time.Time
	healed  int64
}

func (d *DB) blobPath(file pebble.BlobFileInfo) *string {
	path := d.opts.FS.PathJoin(d.opts.Dir, file.DiskFileNum.String()+blobSuffix)
	return &path
}

// rewriting is pebble's callback before it replaces a blob file.
func (d *DB) rewriting(info pebble.BlobFileRewriteInfo) {
	d.rewrites.begun.Add(1)
	d.disk.rewritten.Store(d.blobPath(info.Input))
}

// rewritten is pebble's callback after that.
func (d *DB) rewritten(info pebble.BlobFileRewriteInfo) {
	d.rewrites.ended.Add(1)
	d.rewrites.allowance.Add(-int64(info.Input.Size))
	if info.Err == nil {
		d.rewrites.done.Add(1)
	}
	switch {
	case isDamage(info.Err):
		d.rewrites.blocker.Store(d.blobPath(info.Input))
	case info.Err == nil && info.Output.ValueSize >= info.Input.ValueSize:
		d.rewrites.blocker.Store(d.blobPath(info.Output))
	default:
		return
	}
	d.reclaim.soon()
}

// unblockRewrites lets rewrites continue if the file that blocks them can be rewritten now. It reports
// whether they are still blocked.
func (d *DB) unblockRewrites(ctx context.Context) (blocked bool) {
	r := &d.rewrites
	blocker, healed := r.blocker.Load(), d.damage.replaced.Load()
	if blocker == nil {
		return false
	}
	path := *blocker
	if len(d.spansOf(d.opts.FS.PathBase(path))) > 0 {
		if path == r.tried && healed == r.healed && time.Since(r.triedAt) < unblockEvery {
			return true
		}
		err := d.checkUsedBlocks(ctx, path)
		if isDamage(err) {
			r.tried, r.triedAt, r.healed = path, time.Now(), healed
			r.damaged.Store(true)
		}
		if err != nil {
			return true
		}
	}
	r.blocker.Store(nil)
	r.damaged.Store(false)
	d.pin.drop()
	d.reschedule()
	return false
}

// DamagedBlob returns the name of the blob file whose damage keeps all blob files from being rewritten, or ""
// if there is none.
func (d *DB) DamagedBlob() string {
	if path := d.rewrites.blocker.Load(); path != nil && d.rewrites.damaged.Load() {
		return d.opts.FS.PathBase(*path)
	}
	return ""
}

// usedBlocks are the blocks of a blob file to which tables refer, with the spans of these tables.
type usedBlocks struct {
	path   string
	tables map[blob.BlockID][]keyrange.Range
}

// errCut means that a table with a range cut out refers to a blob file.
var errCut = errors.NewNoStackError("a cut table refers to the blob file")

// checkUsedBlocks returns nil if the blocks that a rewrite of a blob file reads are intact. If one is not, it
// compacts the tables that refer to it: their values may be deleted already. Otherwise it reports the damage.
func (d *DB) checkUsedBlocks(ctx context.Context, path string) error {
	compacted := make(map[blob.BlockID]bool)
	for {
		used, err := d.usedBlocksOf(path)
		if err != nil || len(used.tables) == 0 {
			return err
		}
		// No rewrite runs now, and tables never refer to an unused block again. So no later rewrite reads one.
		d.disk.used.Store(used)
		bad, err := d.disk.verifyBlob(path)
		var damage *blobDamage
		if !stderrors.As(err, &damage) {
			return err
		}
		if compacted[bad] {
			d.blobDamaged(damage)
			return err
		}
		compacted[bad] = true
		for _, s := range used.tables[bad] {
			if err := d.compactSpan(ctx, s); err != nil {
				return err
			}
		}
	}
}

// usedBlocksOf reads from the tables which blocks of a blob file they refer to.
func (d *DB) usedBlocksOf(path string) (*usedBlocks, error) {
	used := &usedBlocks{path, make(map[blob.BlockID][]keyrange.Range)}
	fs := d.opts.FS
	version, release := holdVersion(d, d.pdb.DebugCurrentVersion)
	defer release()
	for _, level := range version.Levels {
		for t := range level.All() {
			for i, ref := range t.BlobReferences {
				if file, ok := version.BlobFiles.Lookup(ref.FileID); !ok || file.String()+blobSuffix != fs.PathBase(path) {
					continue
				}
				if t.Virtual {
					return nil, errCut
				}
				blocks, err := d.referredBlocks(fs.PathJoin(d.opts.Dir, t.TableBacking.DiskFileNum.String()+tableSuffix), i)
				if err != nil {
					return nil, err
				}
				for _, id := range blocks {
					keys := keyrange.Range{Start: t.Smallest().UserKey, End: after(t.Largest().UserKey)}
					used.tables[id] = append(used.tables[id], keys)
				}
			}
		}
	}
	return used, nil
}

// referredBlocks returns the blocks to which a table refers, in the blob file of its n-th reference.
func (d *DB) referredBlocks(table string, n int) (blocks []blob.BlockID, err error) {
	err = d.withTableReader(table, func(r *sstable.Reader) error {
		index, err := r.ReadBlobRefIndexBlock(context.Background(), block.NoReadEnv)
		if err != nil {
			return err
		}
		defer index.Release()
		var references colblk.ReferenceLivenessBlockDecoder
		references.Init(index.BlockData())
		for _, each := range sstable.DecodeBlobRefLivenessEncoding(references.LivenessAtReference(n)) {
			blocks = append(blocks, each.BlockID)
		}
		return nil
	})
	return blocks, err
}

// verifyBlob reads the blocks of a blob file, except those that are known to be unused, and returns the first
// that is damaged. It does not report that block, which may be garbage. This must happen before pebble
// rewrites the file: if pebble itself finds the damage, it keeps a reference to the file, and panics when it
// deletes the file or closes the engine.
func (d *disk) verifyBlob(path string) (bad blob.BlockID, err error) {
	f, err := d.Open(path)
	if err != nil {
		return 0, err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return 0, firstError(err, f.Close())
	}
	defer func() { err = firstError(err, readable.Close()) }()
	ctx := context.Background()
	reader, err := blob.NewFileReader(ctx, readable, blob.FileReaderOptions{})
	if err != nil {
		return 0, err
	}
	index, err := reader.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err != nil {
		return 0, err
	}
	defer index.Release()
	used, verified := d.used.Load(), block.Handle{}
	var buf []byte
	for id, at := range blobBlocks(index.BlockData()) {
		if at == verified || used != nil && used.path == path && used.tables[blob.BlockID(id)] == nil {
			continue
		}
		buf = slices.Grow(buf[:0], int(at.Length))[:at.Length]
		if _, err := f.(*blobFile).File.ReadAt(buf, int64(at.Offset)); err != nil {
			return 0, err
		}
		if !intact(buf) {
			return blob.BlockID(id), &blobDamage{path, mismatch(buf, int64(at.Offset))}
		}
		verified = at
	}
	return 0, nil
}

// blobBlocks decodes the index of a blob file, whose checksum is verified. It returns the place of each block
// by the ID that tables use, with its trailer. After a rewrite, several IDs share a place.
func blobBlocks(index []byte) (places []block.Handle) {
	// The header is the number of IDs, or 0 if each block has its position as ID. The first column has the
	// position for each ID, in its low half. The second has the offset of each block, and the end of the last.
	const header, positions, offsets = 4, 0, 1
	var columns colblk.BlockDecoder
	columns.Init(index, header)
	ids, blocks := int(binary.LittleEndian.Uint32(index)), columns.Rows()
	at := colblk.DecodeColumn(&columns, offsets, blocks+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	for i := range blocks {
		places = append(places, block.Handle{Offset: at.At(i), Length: at.At(i+1) - at.At(i)})
	}
	if ids == 0 {
		return places
	}
	position := colblk.DecodeColumn(&columns, positions, ids, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	byID := make([]block.Handle, ids)
	for id := range byID {
		byID[id] = places[min(int(uint32(position.At(id))), blocks-1)] // an unused ID may have any position
	}
	return byID
}
