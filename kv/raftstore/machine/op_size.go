package machine

import (
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/regionsize"
)

// A leader knows the size of its region (package regionsize). The scheduler uses it to balance the stores,
// and a region that is too large is split.
//
// check    countNext, regularly: this leader has never counted the region, or the region has changed since
//          then. It counts one region at a time, as background work, including hibernating regions.
//          countWritten, when entries are applied: the region seems above the limit, or twice as large,
//          and must be measured at once.
// propose  A MeasureRegion job, which returns the size and, if that is too large, the split keys.
// after    The scheduler learns of a size that differs from the last one in its reports. If there are split
//          keys, a normal Split follows (op_split.go), and both parts are counted again.

func (sp *splitter) countWritten(p *peer, res *apply.Results) {
	w, version := &p.size, p.region.RegionEpoch.GetVersion()
	w.Add(regionsize.Writes{Size: regionsize.Size{Bytes: res.Bytes, Keys: res.Keys}, Deletes: res.Deletes})
	if !p.isLeader() || sp.cfg.Split.MaxSize == 0 || p.damage.reason != "" || !w.IsOf(version) {
		w.Forget(version)
		return
	}
	urgent := w.BeginUrgent(&sp.cfg.Split)
	if urgent {
		sp.measure(p, false)
	}
}

// changeLimits follows a change of the settings. A region that was small enough may be too large now. It is
// not measured again before the next write to it, so the leader counts all of its regions, one after the
// other.
func (sp *splitter) changeLimits(before, next SplitLimits) {
	for _, p := range sp.peers.all() {
		p.size.ChangeLimits(before, next)
	}
}

// countRegions regularly starts a count of a region whose size is not well known.
func (sp *splitter) countRegions() {
	if l := &sp.cfg.Split; l.MaxSize > 0 && l.CheckTicks > 0 && sp.ticks%uint64(l.CheckTicks) == 0 && !sp.counting {
		sp.countNext()
	}
}

// countNext starts the next count. Each machine requests one count at a time, in a fixed order, and the
// shell runs one count at a time for the whole store.
func (sp *splitter) countNext() {
	peers := sp.peers.all()
	for range peers {
		sp.lastCounted = (sp.lastCounted + 1) % len(peers)
		p := peers[sp.lastCounted]
		if !p.isLeader() || p.ending || p.merge.yielded || p.damage.reason != "" || p.applied.Term != p.term() {
			continue
		}
		due := p.size.BeginCount(sp.ticks, countPause*uint64(sp.cfg.Split.CheckTicks))
		if due {
			sp.counting = true
			sp.measure(p, true)
			return
		}
	}
}

// countPause is the minimum number of checks between two counts of a region.
const countPause = 3

// retrySplit tries again to split a region whose split was rejected.
func (sp *splitter) retrySplit(p *peer) {
	l := &sp.cfg.Split
	if len(p.size.SplitKeys()) > 0 && l.CheckTicks > 0 && p.ticks%uint64(l.CheckTicks) == 0 {
		sp.splitLarge(p)
	}
}

func (sp *splitter) measure(p *peer, background bool) {
	applied, exact := p.size.Start()
	sp.run(MeasureRegion{
		RegionID: p.regionID, PeerID: p.id, Region: p.region,
		Limits: sp.cfg.Split, Background: background, Exact: exact, applied: applied,
	})
}

func (sp *splitter) handleMeasured(mail Measured) {
	if mail.Task.Background {
		sp.counting = false
		defer sp.countNext()
	}
	p := sp.peers.live(mail.Task.RegionID, mail.Task.PeerID)
	if p == nil {
		return
	}
	if mail.Task.Half {
		sp.peers.markDirty(p)
		sp.halve(p, mail)
		return
	}
	w := &p.size
	if !mail.Task.Background {
		w.EndUrgent()
	}
	if mail.Failed || !p.isLeader() || p.damage.reason != "" || !w.IsOf(mail.Task.Region.RegionEpoch.GetVersion()) {
		return
	}
	freed, ok := w.Record(regionsize.Measurement{
		Applied: mail.Task.applied, Exact: mail.Task.Exact, SplitKeys: mail.Keys,
		Found:  regionsize.Size{Bytes: mail.Size, Keys: mail.Count},
		Exempt: regionsize.Size{Bytes: mail.ExemptSize, Keys: mail.ExemptCount},
	})
	if !ok {
		return
	}
	if freed > 0 {
		sp.logs.noteShrinking(p, freed)
	}
	if w.DiffersFrom(p.leading.reportedSize) {
		p.leading.reportNow = true
	}
	sp.peers.list(p) // without waking it
	if len(mail.Keys) > 0 {
		sp.splitLarge(p)
	}
}

func (sp *splitter) handleCountExactly(mail CountExactly) {
	if p := sp.peers.find(mail.RegionID); p != nil && p.isLeader() {
		p.size.CountExactly()
	}
}

func (sp *splitter) handleEstimated(mail Estimated) {
	p := sp.peers.find(mail.RegionID)
	if p == nil || p.id != mail.PeerID || !p.isLeader() || p.size.Known() || !p.size.IsOf(mail.Version) {
		return
	}
	p.leading.reportedSize = regionsize.Size{Bytes: mail.Size, Keys: mail.Keys}
	p.size.Estimate(p.leading.reportedSize)
}

// splitLarge tries to split a region that is too large. If the split is rejected, the next check tries again.
func (sp *splitter) splitLarge(p *peer) {
	if admitAdmin(p, &AdminRequest{RegionID: p.regionID}) == nil {
		_ = sp.split(p, Split{Keys: p.size.SplitKeys()}, func(error) {})
	}
	sp.peers.markDirty(p)
}
