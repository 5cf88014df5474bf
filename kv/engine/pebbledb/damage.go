package pebbledb

import (
	"bytes"
	stderrors "errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Damaged tables and blob files. Pebble verifies a block's checksum whenever it reads the block from disk, so
// it reports damage instead of returning wrong data. blob_damage.go does the same for blob files. Below, a
// table is either.
//
// A read of damaged data returns a CorruptionError. The caller knows which data it is, and where to get
// another copy.
//
// Without SurviveDamage, damage also poisons the engine. This is right for a raft log.
//
// With SurviveDamage, OnDamage receives the key ranges of the damaged table, because a compaction may find
// damage in a block that no client ever reads. When such a range is ingested again, it is cut out of the
// table (heal.go), and the damage is not found again. Only operations that cannot continue without the
// damaged block poison the engine: a flush, and compactions of level 0 that have failed for L0Patience,
// because pebble repeats them at once and forever while the number of tables grows. Below level 0 pebble
// ignores the tables of a failed compaction for minutes, and the engine continues.

// L0Patience is how long compactions of level 0 may fail before the engine is poisoned. It is many times the
// duration of a rebuild of damaged data. Damage that remains then is in deleted data (hidden.go), or no other
// replica could be reached.
const L0Patience = 2 * time.Minute

// tellAgain is the interval between two reports of the same table to OnDamage.
const tellAgain = 10 * time.Second

// damage records the engine's damaged tables.
type damage struct {
	mu     sync.Mutex
	tables map[string]*damagedTable // by path
	// failing is the time since which compactions of level 0 fail; zero if they do not. timeout is L0Patience.
	failing time.Time
	timeout time.Duration
	healed  healed
	// replaced counts the replacements of damaged ranges, finished or in progress.
	replaced atomic.Int64
}

type damagedTable struct {
	spans map[engine.CF]engine.Range
	told  time.Time
}

// readError converts an error that is due to damage to a CorruptionError.
func readError(err error) error {
	if isDamage(err) {
		return &engine.CorruptionError{Cause: err}
	}
	return err
}

// wholeTable reports a truncated table as damaged. Pebble would return io.EOF, and no repair would begin.
// It never reads beyond the table's original size, so each short read is damage.
type wholeTable struct{ vfs.File }

func (f wholeTable) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	if n < len(p) && stderrors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %s", pebble.ErrCorruption, cutOff(p, at))
	}
	return n, err
}

func cutOff(p []byte, at int64) string {
	return fmt.Sprintf("the file is truncated, and lacks the %d bytes at %d", len(p), at)
}

// tableDamaged is pebble's callback for damage that any of its reads finds.
func (d *DB) tableDamaged(info pebble.DataCorruptionInfo) {
	if !d.opts.SurviveDamage {
		d.fault.fail(errors.Errorf("on-disk corruption: %s; bounds: %s; details: %+v", info.Path,
			info.Bounds.Format(d.popts.Comparer.FormatKey), info.Details))
		return
	}
	d.noteDamage(info.Path, []keyrange.Range{{Start: info.Bounds.Start, End: info.Bounds.End.Key}}, info.Details)
}

// noteDamage records a damaged file and the first and last keys of the damaged ranges, and calls OnDamage.
func (d *DB) noteDamage(path string, keys []keyrange.Range, details error) {
	now := time.Now()
	d.damage.mu.Lock()
	t, known := d.damage.tables[path]
	if !known {
		t = &damagedTable{spans: make(map[engine.CF]engine.Range)}
		d.damage.tables[path] = t
	}
	for _, s := range keys {
		widen(t.spans, s.Start, s.End)
	}
	tell := now.Sub(t.told) >= tellAgain
	if tell {
		t.told = now
	}
	spans := make(map[engine.CF]engine.Range, len(t.spans))
	for cf, r := range t.spans { // order-free
		spans[cf] = r
	}
	d.damage.mu.Unlock()
	if !known {
		d.opts.Logger.Error("a table is damaged", zap.String("path", path), zap.Error(details))
	}
	if tell && d.opts.OnDamage != nil {
		d.opts.OnDamage(spans)
	}
}

// widen extends the known range of each column family by pebble's keys from first to last.
func widen(spans map[engine.CF]engine.Range, first, last []byte) {
	if len(first) == 0 || len(last) == 0 {
		first, last = []byte{0}, []byte{byte(engine.NumCFs)} // unknown: the whole engine
	}
	for cf := engine.CF(first[0]); cf < engine.NumCFs && byte(cf) <= last[0]; cf++ {
		r := engine.Range{}
		if byte(cf) == first[0] {
			r.Start = first[1:]
		}
		if byte(cf) == last[0] {
			r.End = append(bytes.Clone(last[1:]), 0) // last is included
		}
		if old, ok := spans[cf]; ok {
			if bytes.Compare(old.Start, r.Start) < 0 {
				r.Start = old.Start
			}
			if len(old.End) == 0 || len(r.End) > 0 && bytes.Compare(old.End, r.End) > 0 {
				r.End = old.End
			}
		}
		spans[cf] = r
	}
}

func overlap(a, b engine.Range) bool {
	return (len(b.End) == 0 || bytes.Compare(a.Start, b.End) < 0) && (len(a.End) == 0 || bytes.Compare(b.Start, a.End) < 0)
}

// damagedIn reports whether a table that is known to be damaged overlaps, or overlapped, the ranges.
func (d *DB) damagedIn(replace map[engine.CF]engine.Range) bool {
	d.damage.mu.Lock()
	defer d.damage.mu.Unlock()
	found := false
	for path, t := range d.damage.tables { // order-free
		if _, err := d.opts.FS.Stat(path); err != nil {
			delete(d.damage.tables, path)
			continue
		}
		for cf, r := range replace { // order-free
			if damaged, ok := t.spans[cf]; ok && overlap(damaged, r) {
				found = true
			}
		}
	}
	return found
}

// backgroundFailed is pebble's callback for a failed flush, compaction or check of a table. Pebble repeats
// all of them, whatever the reason, so this decides which failures poison the engine.
func (d *DB) backgroundFailed(err error) {
	if d.opts.SurviveDamage && isDamage(err) {
		return // tableDamaged, compacted or flushed handles it
	}
	if lacksDescriptors(err) {
		return // counted where it was found; pebble repeats the work
	}
	d.fault.fail(errors.Annotate(err, "background work"))
}

func (d *DB) flushed(info pebble.FlushInfo) {
	if isDamage(info.Err) {
		d.fault.fail(errors.Annotate(info.Err, "flush"))
	}
}

// compacted tracks how long compactions of level 0 have been failing.
func (d *DB) compacted(info pebble.CompactionInfo) {
	d.compactingBytes.Add(-inputBytes(&info))
	d.compactionTime.add(-1)
	ofL0 := false
	for _, in := range info.Input {
		ofL0 = ofL0 || in.Level == 0
	}
	if !ofL0 || info.Err != nil && !isDamage(info.Err) {
		return
	}
	now := time.Now()
	d.damage.mu.Lock()
	switch {
	case info.Err == nil:
		d.damage.failing = time.Time{}
	case d.damage.failing.IsZero():
		d.damage.failing = now
	}
	failing, timeout := d.damage.failing, d.damage.timeout
	d.damage.mu.Unlock()
	if !failing.IsZero() && now.Sub(failing) > timeout && d.fault.err() == nil {
		d.noteDamaged()
		d.fault.fail(errors.Annotatef(info.Err, "level 0 cannot be compacted: what is damaged was not rebuilt in %s",
			timeout))
	}
}

// forgetFailing restarts the time for which compactions of level 0 may fail.
func (d *damage) forgetFailing() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failing = time.Time{}
}

// healed lists the ranges that were cut out of damaged tables, oldest first. An older snapshot shows no data
// in such a range, so it must not be read there.
type healed struct {
	begun, done atomic.Int64
	mu          sync.Mutex
	spans       []keyrange.Range
}

// begin records ranges before they are cut out.
func (h *healed) begin(spans []keyrange.Range) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spans = append(h.spans, spans...)
	h.begun.Store(int64(len(h.spans)))
}

// end records that the ranges are replaced: later snapshots show the new data.
func (h *healed) end() { h.done.Store(h.begun.Load()) }

// check returns an error if a part of a range was cut out after the snapshot had read done. Without an upper
// bound it checks a single key. It must be called after the read.
func (h *healed) check(seen int64, lower, upper []byte) error {
	if h.begun.Load() == seen {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.spans[seen:] {
		begins := bytes.Compare(lower, s.End) < 0
		ends := upper == nil && bytes.Compare(s.Start, lower) <= 0 || bytes.Compare(s.Start, upper) < 0
		if begins && ends {
			return &engine.CorruptionError{Cause: engine.ErrHealed}
		}
	}
	return nil
}
