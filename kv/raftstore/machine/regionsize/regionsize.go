// Package regionsize (internal) follows the size of a region, and decides when it must be measured again.
//
// Until the first count the leader uses an estimate, which the shell makes for the first report. Between two
// counts the leader derives the size from the written data. A write may replace a pair, which only a read of
// the disk would show. So the leader assumes that the same part of the written data replaces other data as
// before the last count.
//
// That is too coarse for a full keyspace. Its team may delete thirty large values among a million small ones,
// which neither the number of deletions nor the properties of the tables show. So the store keeps sending
// CountExactly for its regions, and the leader reads each of them again after any write.
package regionsize

// Limits are the maximum size of a region in bytes and keys, and the size of the parts after a split. If
// MaxSize is 0, sizes are not measured.
type Limits struct {
	MaxSize, SplitSize, MaxKeys, SplitKeys uint64
	// Diff is the number of bytes written since the last measurement that cause another one.
	Diff uint64
	// Batch is the maximum number of new regions in one split.
	Batch int
	// CheckTicks is how often a leader checks that the size is known, and tries again to split a region that
	// is too large.
	CheckTicks int
}

// Watch is what a peer knows about its region's size.
type Watch struct {
	// applied counts all writes that the peer has applied, counted those before the last measurement.
	applied, counted Writes
	// measured is the result of the last measurement, if known is true. If hasCount is false, it is only
	// the first estimate.
	measured        Size
	known, hasCount bool
	// exempt is the part of measured that does not count towards a split: half of the old versions.
	exempt Size
	// replacing is the part of the written data, in 1/whole, that replaced other data between the last two
	// counts.
	replacing Size
	// version is the version of the region to which this state belongs.
	version uint64
	// countedAt is the machine's tick at which the last count in the background began, or 0.
	countedAt uint64
	// exact is set from the first call of CountExactly on: an estimate would make the keyspace full again as
	// soon as it has opened. due is set while the next count must not wait until the size is stale.
	exact, due bool
	// measuring is true during a measurement that could not wait for the next count.
	measuring bool
	// keys are the split keys, until the region is split.
	keys [][]byte
}

// Size is an amount of data.
type Size struct{ Bytes, Keys uint64 }

// Writes is the total of some writes.
type Writes struct {
	Size
	Deletes uint64
}

func (w Writes) since(before Writes) Writes {
	return Writes{Size{w.Bytes - before.Bytes, w.Keys - before.Keys}, w.Deletes - before.Deletes}
}

// Busy reports whether the region is measured urgently, or waits for its split.
func (w *Watch) Busy() bool { return w.measuring || len(w.keys) > 0 }

// Forget clears the state, because the region has another range, or the peer does not lead it.
func (w *Watch) Forget(version uint64) {
	*w = Watch{applied: w.applied, counted: w.applied, version: version}
}

// whole is the unit of Watch.replacing.
const whole = 1 << 10

// Now returns the region's size, or zeros if it is not known.
func (w *Watch) Now() Size {
	if !w.known {
		return Size{}
	}
	later := w.applied.since(w.counted)
	return Size{
		w.measured.Bytes + later.Bytes - later.Bytes*w.replacing.Bytes/whole,
		w.measured.Keys + later.Keys - later.Keys*w.replacing.Keys/whole,
	}
}

// atMost returns the size of a region in which every write since the last measurement was a new key.
func (w *Watch) atMost() Size {
	later := w.applied.since(w.counted)
	return Size{w.measured.Bytes + later.Bytes, w.measured.Keys + later.Keys}
}

// count records the result of a measurement that began after the writes in counted.
func (w *Watch) count(found Size, counted Writes) {
	if w.hasCount {
		written := counted.since(w.counted)
		w.replacing = Size{
			replaced(w.replacing.Bytes, written.Bytes, w.measured.Bytes, found.Bytes),
			replaced(w.replacing.Keys, written.Keys, w.measured.Keys, found.Keys),
		}
	}
	w.known, w.hasCount, w.measured, w.counted = true, true, found, counted
}

// replaced returns the share of the written data that overwrote other data, in 1/whole. If 10 MiB were
// written and the region grew by 4 MiB, the share is 60 %. It returns the former share if too little was
// written to tell.
//
// That threshold must be below the default Diff for a region of the default MaxSize. Otherwise such a region
// would never get a result, and be counted after every Diff.
func replaced(former, written, before, after uint64) uint64 {
	if written <= before/(2*noticeable) {
		return former
	}
	grown := after - min(before, after)
	return (written - min(grown, written)) * whole / written
}

// noticeable is the divisor for a significant change: a change by more than 1/noticeable of a region's size
// causes a new count or a report.
const noticeable = 16

// differ reports whether a size is significantly different from another one.
func (s Size) differ(from Size) bool {
	return distance(s.Bytes, from.Bytes) > from.Bytes/noticeable || distance(s.Keys, from.Keys) > from.Keys/noticeable
}

func distance(a, b uint64) uint64 { return max(a, b) - min(a, b) }

// stale reports whether the region should be counted again, age ticks after the last count began. A write may
// replace or delete a pair of any size. So a small region, which is read quickly, is counted again after a
// few writes, and a large one later.
func (w *Watch) stale(age uint64) bool {
	const bytesPerTick = 1 << 10
	later := w.applied.since(w.counted)
	return w.due || !w.hasCount || later != Writes{} && (age >= w.measured.Bytes/bytesPerTick ||
		later.Bytes > w.measured.Bytes/noticeable || later.Keys+later.Deletes > w.measured.Keys/noticeable)
}

// urgent reports whether the region must be measured at once: enough was written since the last measurement,
// and the region seems too large, or seems to have more than twice the size. Under overwrites, a region just
// below its limit is not measured after every Diff. If new keys follow the overwrites, it is measured when it
// may exceed the limit by half of SplitSize.
func (w *Watch) urgent(l *Limits) bool {
	later := w.applied.since(w.counted)
	if later.Bytes < l.Diff && later.Keys < l.SplitKeys/16+1 {
		return false
	}
	if w.isIndivisible(l) && later.Bytes < w.measured.Bytes/4 && later.Keys < w.measured.Keys/4 {
		return false
	}
	now, most := w.Now(), w.atMost()
	limit := Size{l.MaxSize + w.exempt.Bytes, l.MaxKeys + w.exempt.Keys}
	return !w.known || now.Bytes >= limit.Bytes || now.Keys >= limit.Keys ||
		most.Bytes >= limit.Bytes+l.SplitSize/2 || most.Keys >= limit.Keys+l.SplitKeys/2 ||
		now.Bytes > 2*w.measured.Bytes || now.Keys > 2*w.measured.Keys
}

// isIndivisible reports whether the region is too large, but has no split key: it consists of the versions of
// a hot key. To read it after every Diff would cost more and more as it grows.
func (w *Watch) isIndivisible(l *Limits) bool {
	tooLarge := w.measured.Bytes >= l.MaxSize+w.exempt.Bytes || w.measured.Keys >= l.MaxKeys+w.exempt.Keys
	return w.hasCount && tooLarge && len(w.keys) == 0
}

// Known reports whether the region was measured or estimated.
func (w *Watch) Known() bool { return w.known }

// SplitKeys returns the keys at which the region must be split, if it is too large.
func (w *Watch) SplitKeys() [][]byte { return w.keys }

// IsOf reports whether the state belongs to this version of the region.
func (w *Watch) IsOf(version uint64) bool { return w.version == version }

// Carry keeps the state for the region's next version, which has the same range.
func (w *Watch) Carry(version, next uint64) {
	if w.version == version {
		w.version = next
	}
}

// Add counts applied writes.
func (w *Watch) Add(more Writes) {
	w.applied.Bytes += more.Bytes
	w.applied.Keys += more.Keys
	w.applied.Deletes += more.Deletes
}

// Estimate sets a size that is not known yet.
func (w *Watch) Estimate(size Size) { w.known, w.measured, w.counted = true, size, w.applied }

// CountExactly makes all later counts exact, and the next one due if the last may be wrong.
func (w *Watch) CountExactly() {
	w.due = w.due || !w.exact || w.applied != w.counted
	w.exact = true
}

// ChangeLimits has the region counted again if it may be too large now, or if the old limits have chosen its
// split keys.
func (w *Watch) ChangeLimits(before, next Limits) {
	if next.MaxSize < before.MaxSize || next.MaxKeys < before.MaxKeys || next != before && len(w.keys) > 0 {
		w.keys, w.countedAt = nil, 0
	}
}

// BeginUrgent reports whether a measurement must begin at once. No other one begins before EndUrgent.
func (w *Watch) BeginUrgent(l *Limits) bool {
	if w.measuring || !w.urgent(l) {
		return false
	}
	w.measuring = true
	return true
}

// EndUrgent follows an urgent measurement, even one that has failed.
func (w *Watch) EndUrgent() { w.measuring = false }

// BeginCount reports whether a count in the background must begin at this tick. Two counts are at least pause
// ticks apart.
func (w *Watch) BeginCount(tick, pause uint64) bool {
	if age := tick - w.countedAt; w.countedAt != 0 && (age < pause || !w.stale(age)) {
		return false
	}
	w.countedAt = tick
	return true
}

// Start returns the writes that a measurement includes if it begins now, and whether it must be exact.
func (w *Watch) Start() (applied Writes, exact bool) { return w.applied, w.exact }

// Measurement is the result of reading a region.
type Measurement struct {
	// Applied and Exact are from Start.
	Applied Writes
	Exact   bool
	// Exempt is the part of Found that does not count towards a split.
	Found, Exempt Size
	SplitKeys     [][]byte
}

// Record takes a measurement, and returns the bytes that deletions have freed. It returns false if a later
// measurement took less time.
func (w *Watch) Record(m Measurement) (freed uint64, ok bool) {
	if w.hasCount && m.Applied.Bytes < w.counted.Bytes {
		return 0, false
	}
	before, deleted := w.Now().Bytes, m.Applied.Deletes != w.counted.Deletes
	w.count(m.Found, m.Applied)
	w.keys, w.exempt, w.due = m.SplitKeys, m.Exempt, w.due && !m.Exact
	if after := w.Now().Bytes; deleted && after < before {
		return before - after, true
	}
	return 0, true
}

// DiffersFrom reports whether the scheduler must learn of the size, after a report of another one.
func (w *Watch) DiffersFrom(reported Size) bool {
	return w.Now().differ(reported) || w.exact && w.Now() != reported
}
