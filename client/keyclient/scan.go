package keyclient

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// Scan selects rows.
type Scan struct {
	keyrange.Range
	// With KeysOnly, the values are empty. Versions requests Row.Version.
	Reverse, KeysOnly, Versions bool
	// Peek is set if the commit of a Txn must not depend on the rows.
	Peek bool
	// Limit is the greatest number of rows; 0 means all.
	Limit int
	// Steps is zero unless the rows are known to be small.
	Steps Steps
}

// options returns the options that the scan's requests carry. Requests for raw keys have none.
func (q *Scan) options() uint64 {
	if q.Versions {
		return atomicpb.InPages | atomicpb.WithVersions
	}
	return atomicpb.InPages
}

// walk is a scan in progress.
type walk struct {
	*Client
	snapshot Snapshot
	q        Scan
	// rest is the range that it has not read yet, and wanted the number of further rows. The scan has ended
	// unless that is above 0.
	rest   keyrange.Range
	wanted int
	// lockSteps chooses how many locked keys the scan reads at a time.
	lockSteps Steps
	prefetches
}

// part is the answer to one request of a scan.
type part struct {
	// page is set if it has only rows. Otherwise pairs has the rows and the locks, and resolve sets rows.
	page  *atomicpb.Page
	pairs []*kvrpcpb.KvPair
	rows  []Row
	// read is the range that they cover.
	read keyrange.Range
	// limit is the number of rows that were requested.
	limit int
	// full is set if the answer has ended at its limit of rows or bytes.
	full bool
	err  error
}

// Walk calls visit with the rows of a scan, step by step, until visit returns false or an error. visit may
// keep the keys and values, but not the list.
func (c *Client) Walk(ctx context.Context, s Snapshot, q Scan, visit func([]Row) (more bool, err error)) error {
	w := &walk{Client: c, snapshot: s, q: q, rest: c.fullRange(q.Range), wanted: cmp.Or(q.Limit, math.MaxInt)}
	w.lockSteps.First = firstScanned
	if w.rest.Empty() {
		return nil
	}
	if !c.config.Raw { // the store limits the size of the answer
		w.q.Steps.First = max(q.Steps.First, q.Limit)
	}
	defer w.abandon()
	for w.wanted > 0 {
		p := w.next(ctx)
		w.resolve(ctx, &p)
		if errcode.Of(p.err) == errcode.TooLarge && w.q.Steps.shrinkBelow(p.limit) {
			continue
		}
		if more, err := w.take(ctx, &p, visit); !more || err != nil {
			return err
		}
	}
	return nil
}

// resolve turns the pairs of a part into rows.
func (w *walk) resolve(ctx context.Context, p *part) {
	if p.err == nil && p.page == nil {
		w.limitLocks(p)
		p.rows, p.err = w.rowsOf(ctx, w.snapshot, p.pairs, w.q.Versions && !w.config.Raw)
	}
}

// take moves the scan past a part, and visits its rows.
func (w *walk) take(ctx context.Context, p *part, visit func([]Row) (bool, error)) (more bool, err error) {
	if p.err != nil {
		return false, p.err
	}
	wanted := w.wanted // a part that was requested in advance may have more rows
	if p.page != nil {
		w.pass(p.read, p.page.Len())
		w.prefetchAfter(ctx, p.page, p.full)
		return w.visitPage(p.page, wanted, visit)
	}
	w.q.Steps.sawAll(p.rows)
	w.lockSteps.sawAll(p.rows)
	w.pass(p.read, len(p.rows))
	return visit(p.rows[:min(len(p.rows), wanted)])
}

// limitLocks shortens a part with many locks. A lock is small, so the size of the answer does not limit the
// values that the client then reads for these keys.
func (w *walk) limitLocks(p *part) {
	locks, most := 0, 0
	for i, pair := range p.pairs {
		if pair.Error == nil {
			continue
		}
		if locks == 0 {
			most = w.lockSteps.Next(longestStep, stepBytes)
		}
		if locks == most {
			p.pairs = p.pairs[:i]
			w.endAt(p, keyOf(p.pairs[i-1]))
			return
		}
		locks++
	}
}

// endAt ends the range of a part with a key.
func (w *walk) endAt(p *part, last []byte) {
	p.full = true
	if w.q.Reverse {
		p.read.Start = bytes.Clone(last)
	} else {
		p.read.End = keyrange.After(last)
	}
}

func (w *walk) pass(read keyrange.Range, rows int) {
	rest, ended := w.rest.Skip(read, w.q.Reverse)
	w.rest, w.wanted = rest, w.wanted-rows
	if ended {
		w.wanted = 0
	}
}

// firstRegion returns the function that looks up the region with which the scan of a range begins.
func (c *Client) firstRegion(ctx context.Context, q *Scan, rest keyrange.Range) func() (*route, error) {
	return func() (*route, error) {
		if q.Reverse {
			return c.locateLast(ctx, rest)
		}
		return c.locate(ctx, rest.Start)
	}
}

// fetch reads up to limit rows from the first region of a range. It does not change the walk.
func (w *walk) fetch(ctx context.Context, rest keyrange.Range, limit int) (p part) {
	r := w.reader(ctx, w.snapshot)
	if !w.config.Raw {
		r.option = w.q.options()
	}
	call, err := r.send(w.firstRegion(ctx, &w.q, rest), func(in *route, to *kvrpcpb.Context) Request {
		p.read = rest.Intersect(in.Range)
		return w.scanRequest(to, w.snapshot, &w.q, p.read, limit)
	})
	if err != nil {
		return part{limit: limit, err: err}
	}
	p.limit = limit
	var last []byte
	if page, isPage := call.Response.(*atomicpb.Page); isPage {
		last, p.err = p.setPage(page, limit)
	} else {
		last, p.err = p.setPairs(call, limit)
	}
	if last != nil {
		w.endAt(&p, last)
	}
	return p
}

// setPage keeps a page. It returns the key at which the store has stopped, or nil if its rows have run out.
func (p *part) setPage(page *atomicpb.Page, limit int) (last []byte, err error) {
	if page.Has(atomicpb.HasLocks) {
		var resp kvrpcpb.ScanResponse
		err = resp.Unmarshal(page.Body)
		p.pairs = resp.Pairs
	} else {
		p.page = page
	}
	if err != nil || page.Len() < limit && !page.Has(atomicpb.Cut) {
		return nil, err
	}
	last, err = page.LastKey()
	return present(last), err
}

// setPairs is setPage for raw keys, and for an answer with an error.
func (p *part) setPairs(call *Call, limit int) (last []byte, err error) {
	if p.pairs, err = pairsOf(call); len(p.pairs) < limit {
		return nil, err
	}
	return present(keyOf(p.pairs[len(p.pairs)-1])), err
}

func (c *Client) scanRequest(to *kvrpcpb.Context, s Snapshot, q *Scan, r keyrange.Range, limit int) Request {
	if q.Reverse {
		r.Start, r.End = r.End, r.Start
	}
	if c.config.Raw {
		return &kvrpcpb.RawScanRequest{
			Context: to, StartKey: r.Start, EndKey: r.End, Limit: uint32(limit), KeyOnly: q.KeysOnly, Reverse: q.Reverse,
			Cf: c.config.family,
		}
	}
	return &kvrpcpb.ScanRequest{
		Context: to, StartKey: r.Start, EndKey: r.End, Limit: uint32(limit), KeyOnly: q.KeysOnly, Reverse: q.Reverse,
		Version: s.TS,
	}
}

// pairsOf returns the pairs of a scan's answer. Each has a value or a lock.
func pairsOf(call *Call) ([]*kvrpcpb.KvPair, error) {
	resp, ok := call.Response.(*kvrpcpb.ScanResponse)
	if !ok {
		return call.Response.(*kvrpcpb.RawScanResponse).Kvs, nil
	}
	if resp.Error != nil && resp.Error.Locked == nil { // a lock here only repeats one of the pairs
		return nil, call.keyFailure(resp.Error)
	}
	for _, p := range resp.Pairs {
		if p.Error != nil && p.Error.Locked == nil {
			return nil, call.keyFailure(p.Error)
		}
	}
	return resp.Pairs, nil
}

func keyOf(p *kvrpcpb.KvPair) []byte {
	if lock := p.Error.GetLocked(); lock != nil {
		return lock.Key
	}
	return p.Key
}

// rowsOf returns the rows of a scan's pairs. It reads locked keys again, which resolves their locks, and also
// the keys whose wanted versions are missing.
func (c *Client) rowsOf(ctx context.Context, s Snapshot, pairs []*kvrpcpb.KvPair, versions bool) ([]Row, error) {
	rows := make([]Row, len(pairs))
	var again []Row
	var places []int
	for i, p := range pairs {
		rows[i] = Row{Key: c.user(keyOf(p)), Value: present(p.Value), Version: p.CommitTs}
		if p.Error != nil || versions && p.CommitTs == 0 {
			again, places = append(again, rows[i]), append(places, i)
		}
	}
	if len(again) == 0 {
		return rows, nil
	}
	if err := c.Fill(ctx, s, again); err != nil {
		return nil, err
	}
	for i, at := range places {
		rows[at] = again[i]
	}
	return slices.DeleteFunc(rows, func(r Row) bool { return r.Value == nil }), nil
}
