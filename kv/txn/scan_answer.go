package txn

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// scanAnswer collects the answer to a scan: a page, or else pairs. It copies the keys and values of rows.
type scanAnswer struct {
	page  *atomicpb.Page
	pairs kvPairs
	// room is the number of further pairs that the client wants, and pageSize the size at which a page ends.
	room     uint32
	pageSize int
	// full is set if the answer takes no more pairs.
	full bool
}

func (c kvScan) newAnswer() scanAnswer {
	a := scanAnswer{pairs: kvPairs{limits: &c.Limits}, room: c.req.Limit}
	if !c.inPages() {
		a.pairs.Expect(int(c.req.Limit))
		return a
	}
	a.page, a.pageSize = atomicpb.NewPage(), min(c.Limits.PageSize, c.Limits.MaxResponseSize/2)
	if c.at.present {
		a.page.Set(atomicpb.ShowsPresent)
	}
	return a
}

// add adds a row. owned is set if the value is the caller's own copy, which it no longer needs.
func (a *scanAnswer) add(key, value []byte, commitTS uint64, owned bool) error {
	if a.page != nil {
		a.page.Add(key, value, commitTS)
		return a.added()
	}
	if !owned {
		value = a.pairs.Clone(value)
	}
	if err := a.pairs.add(a.pairs.Clone(key), value, commitTS, nil); err != nil {
		return err
	}
	return a.added()
}

// addLock adds a locked key if err is the error for one. It returns any other error.
func (a *scanAnswer) addLock(err error) error {
	refused, ok := asKeyError(err)
	if !ok || refused.Locked == nil {
		return err
	}
	if a.page != nil {
		a.page.AddLock(refused.Locked.Key, refused.KeyError)
	} else if err := a.pairs.add(refused.Locked.Key, nil, 0, err); err != nil {
		return err
	}
	return a.added()
}

func (a *scanAnswer) added() error {
	a.room--
	a.full = a.room == 0
	if a.page == nil || a.page.Size() < a.pageSize {
		return nil
	}
	if !a.full {
		a.page.Set(atomicpb.Cut)
	}
	a.full = true
	return a.pairs.limits.CheckResponse(a.page.Size())
}

// lastKey returns the user's key at which the scan has stopped, or nil if its rows have run out.
func (a *scanAnswer) lastKey() []byte {
	var key []byte
	switch {
	case !a.full:
		return nil
	case a.page != nil:
		key, _ = a.page.LastKey() // this store has encoded it
	default:
		key = a.pairs.List[len(a.pairs.List)-1].Key
	}
	return append([]byte{}, key...) // not nil for the empty key
}

func (a *scanAnswer) result() request.Result {
	if a.page != nil {
		return request.Result{Response: a.page, LastKey: a.lastKey()}
	}
	resp := &kvrpcpb.ScanResponse{Pairs: a.pairs.List}
	return request.Result{Response: resp, LastKey: a.lastKey(), ManyLocked: manyLocked(resp.Pairs)}
}

// size returns about the bytes of the keys and values.
func (a *scanAnswer) size() int {
	if a.page != nil {
		return a.page.Size()
	}
	return a.pairs.size
}
