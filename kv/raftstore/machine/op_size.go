package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// A leader knows the size of its region. The scheduler uses it to balance the stores, and a region that is
// too large is split.
//
// check    countNext, regularly: this leader has never counted the region, or the region has changed since
//          then. It counts one region at a time, as background work, including hibernating regions.
//          countWritten, when entries are applied: the region seems above the limit, or twice as large,
//          and must be measured at once.
// propose  A MeasureRegion job, which returns the size and, if that is too large, the split keys.
// after    The scheduler learns of a size that differs from the last one in its reports. If there are split
//          keys, a normal Split follows (op_split.go), and both parts are counted again.
//
// Until the first count the leader uses an estimate, which the shell makes for the first report. Between two
// counts the leader derives the size from the written data. A write may replace a pair, which only a read of
// the disk would show. So the leader assumes that the same part of the written data replaces other data as
// before the last count.
//
// That is too coarse for a full keyspace. Its team may delete thirty large values among a million small ones,
// which neither the number of deletions nor the properties of the tables show. So the store keeps sending
// CountExactly for its regions, and the leader reads each of them again after any write.

// sizeWatch is what a peer knows about its region's size.
type sizeWatch struct {
	passive
	// applied counts all writes that the peer has applied, counted those before the last measurement.
	applied, counted writes
	// measured is the result of the last measurement, if known is true. If hasCount is false, it is only
	// the first estimate.
	measured        sizes
	known, hasCount bool
	// exempt is the part of measured that does not count towards a split: half of the old versions.
	exempt sizes
	// replacing is the part of the written data, in 1/whole, that replaced other data between the last two
	// counts.
	replacing sizes
	// version is the version of the region to which this state belongs.
	version uint64
	// countedAt is the machine's tick at which the last count in the background began, or 0.
	countedAt uint64
	// exact is set from the first CountExactly on: an estimate would make the keyspace full again as soon as it
	// has opened. due is set while the next count must not wait until the size is stale.
	exact, due bool
	// measuring is true during a measurement that could not wait for the next count.
	measuring bool
	// keys are the split keys, until the region is split.
	keys [][]byte
}

type sizes struct{ bytes, keys uint64 }

type writes struct {
	sizes
	deletes uint64
}

func (w writes) since(before writes) writes {
	return writes{sizes{w.bytes - before.bytes, w.keys - before.keys}, w.deletes - before.deletes}
}

func (w *sizeWatch) busy(*peer) bool { return w.measuring || len(w.keys) > 0 }

// abandon clears the state of a damaged region, because a measurement may have found the damage.
func (w *sizeWatch) abandon(_ *RaftMachine, p *peer, _ error) { w.forget(p.region) }

// forget clears the state, because the region has another range, or the peer does not lead it.
func (w *sizeWatch) forget(r *metapb.Region) {
	*w = sizeWatch{applied: w.applied, counted: w.applied, version: r.RegionEpoch.GetVersion()}
}

// whole is the unit of sizeWatch.replacing.
const whole = 1 << 10

// now returns the region's size, or zeros if it is not known.
func (w *sizeWatch) now() sizes {
	if !w.known {
		return sizes{}
	}
	later := w.applied.since(w.counted)
	return sizes{
		w.measured.bytes + later.bytes - later.bytes*w.replacing.bytes/whole,
		w.measured.keys + later.keys - later.keys*w.replacing.keys/whole,
	}
}

// atMost returns the size of a region in which every write since the last measurement was a new key.
func (w *sizeWatch) atMost() sizes {
	later := w.applied.since(w.counted)
	return sizes{w.measured.bytes + later.bytes, w.measured.keys + later.keys}
}

// count records the result of a measurement that began after the writes in counted.
func (w *sizeWatch) count(found sizes, counted writes) {
	if w.hasCount {
		written := counted.since(w.counted)
		w.replacing = sizes{
			replaced(w.replacing.bytes, written.bytes, w.measured.bytes, found.bytes),
			replaced(w.replacing.keys, written.keys, w.measured.keys, found.keys),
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
func (s sizes) differ(from sizes) bool {
	return distance(s.bytes, from.bytes) > from.bytes/noticeable || distance(s.keys, from.keys) > from.keys/noticeable
}

func distance(a, b uint64) uint64 { return max(a, b) - min(a, b) }

// stale reports whether the region should be counted again, age ticks after the last count began. A write may
// replace or delete a pair of any size. So a small region, which is read quickly, is counted again after a
// few writes, and a large one later.
func (w *sizeWatch) stale(age uint64) bool {
	const bytesPerTick = 1 << 10
	later := w.applied.since(w.counted)
	return w.due || !w.hasCount || later != writes{} && (age >= w.measured.bytes/bytesPerTick ||
		later.bytes > w.measured.bytes/noticeable || later.keys+later.deletes > w.measured.keys/noticeable)
}

// urgent reports whether the region must be measured at once: enough was written since the last measurement,
// and the region seems too large, or seems to have more than twice the size. Under overwrites, a region just
// below its limit is not measured after every Diff. If new keys follow the overwrites, it is measured when it
// may exceed the limit by half of SplitSize.
func (w *sizeWatch) urgent(l *SplitLimits) bool {
	later := w.applied.since(w.counted)
	if later.bytes < l.Diff && later.keys < l.SplitKeys/16+1 {
		return false
	}
	if w.isIndivisible(l) && later.bytes < w.measured.bytes/4 && later.keys < w.measured.keys/4 {
		return false
	}
	now, most := w.now(), w.atMost()
	limit := sizes{l.MaxSize + w.exempt.bytes, l.MaxKeys + w.exempt.keys}
	return !w.known || now.bytes >= limit.bytes || now.keys >= limit.keys ||
		most.bytes >= limit.bytes+l.SplitSize/2 || most.keys >= limit.keys+l.SplitKeys/2 ||
		now.bytes > 2*w.measured.bytes || now.keys > 2*w.measured.keys
}

// isIndivisible reports whether the region is too large, but has no split key: it consists of the versions of
// a hot key. To read it after every Diff would cost more and more as it grows.
func (w *sizeWatch) isIndivisible(l *SplitLimits) bool {
	tooLarge := w.measured.bytes >= l.MaxSize+w.exempt.bytes || w.measured.keys >= l.MaxKeys+w.exempt.keys
	return w.hasCount && tooLarge && len(w.keys) == 0
}

func (m *RaftMachine) countWritten(p *peer, res *apply.Results) {
	w := &p.size
	w.applied.bytes += res.Bytes
	w.applied.keys += res.Keys
	w.applied.deletes += res.Deletes
	if !p.isLeader() || m.cfg.Split.MaxSize == 0 || p.damage.reason != "" ||
		w.version != p.region.RegionEpoch.GetVersion() {
		w.forget(p.region)
		return
	}
	if !w.measuring && w.urgent(&m.cfg.Split) {
		w.measuring = true
		m.measure(p, false)
	}
}

// countRegions regularly starts a count of a region whose size is not well known.
func (m *RaftMachine) countRegions() {
	if l := &m.cfg.Split; l.MaxSize > 0 && l.CheckTicks > 0 && m.ticks%uint64(l.CheckTicks) == 0 && !m.counting {
		m.countNext()
	}
}

// countNext starts the next count. Each machine counts one region at a time, in a fixed order.
func (m *RaftMachine) countNext() {
	n := len(m.order)
	for range n {
		m.lastCounted = (m.lastCounted + 1) % n
		p := m.peers[m.order[m.lastCounted]]
		if !p.isLeader() || p.ending || p.merge.yielded || p.damage.reason != "" || p.applied.Term != p.term() {
			continue
		}
		age := m.ticks - p.size.countedAt
		if p.size.countedAt == 0 || age >= countPause*uint64(m.cfg.Split.CheckTicks) && p.size.stale(age) {
			m.counting, p.size.countedAt = true, m.ticks
			m.measure(p, true)
			return
		}
	}
}

// countPause is the minimum number of checks between two counts of a region.
const countPause = 3

// retrySplit tries again to split a region whose split was rejected.
func (m *RaftMachine) retrySplit(p *peer) {
	l := &m.cfg.Split
	if len(p.size.keys) > 0 && l.CheckTicks > 0 && p.ticks%uint64(l.CheckTicks) == 0 {
		m.splitLarge(p)
	}
}

func (m *RaftMachine) measure(p *peer, background bool) {
	m.effects.Jobs = append(m.effects.Jobs, MeasureRegion{
		RegionID: p.regionID, PeerID: p.id, Region: p.region,
		Limits: m.cfg.Split, Background: background, Exact: p.size.exact, applied: p.size.applied,
	})
}

func (m *RaftMachine) handleMeasured(mail Measured) {
	if mail.Task.Background {
		m.counting = false
		defer m.countNext()
	}
	p := m.peers[mail.Task.RegionID]
	if p == nil || p.id != mail.Task.PeerID || p.ending {
		return
	}
	if mail.Task.Half {
		m.markDirty(p)
		m.halve(p, mail)
		return
	}
	w := &p.size
	w.measuring = w.measuring && mail.Task.Background
	if mail.Failed || !p.isLeader() || p.damage.reason != "" ||
		w.version != mail.Task.Region.RegionEpoch.GetVersion() {
		return
	}
	if w.hasCount && mail.Task.applied.bytes < w.counted.bytes {
		return // a later measurement took less time
	}
	before, deleted := w.now().bytes, mail.Task.applied.deletes != w.counted.deletes
	w.count(sizes{mail.Size, mail.Count}, mail.Task.applied)
	if after := w.now().bytes; deleted && after < before {
		m.noteShrinking(p, before-after)
	}
	w.keys, w.exempt = mail.Keys, sizes{mail.ExemptSize, mail.ExemptCount}
	w.due = w.due && !mail.Task.Exact
	if reported := p.leading.reportedSize; w.now().differ(reported) || w.exact && w.now() != reported {
		p.leading.reportNow = true
	}
	m.list(p) // without waking it
	if len(mail.Keys) > 0 {
		m.splitLarge(p)
	}
}

func (m *RaftMachine) handleCountExactly(mail CountExactly) {
	if p := m.peers[mail.RegionID]; p != nil && p.isLeader() {
		w := &p.size
		w.due = w.due || !w.exact || w.applied != w.counted
		w.exact = true
	}
}

func (m *RaftMachine) handleEstimated(mail Estimated) {
	p := m.peers[mail.RegionID]
	if p == nil || p.id != mail.PeerID || !p.isLeader() || p.size.known || p.size.version != mail.Version {
		return
	}
	p.size.known, p.size.measured, p.size.counted = true, sizes{mail.Size, mail.Keys}, p.size.applied
	p.leading.reportedSize = p.size.measured
}

// splitLarge tries to split a region that is too large. If the split is rejected, the next check tries again.
func (m *RaftMachine) splitLarge(p *peer) {
	m.handleAdmin(&AdminRequest{RegionID: p.regionID, Op: Split{Keys: p.size.keys}})
}
