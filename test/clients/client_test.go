//go:build e2e

package clients

import (
	"errors"
	"slices"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// client is the common part of the clients for Rust and Java. Its fields are their differences. Both look for
// the errors of a scan or a batch get only in the pairs.
type client struct {
	*wire
	name string
	// final reports whether a request ends after a region error.
	final func(*errorpb.Error) bool
	// resolve ends the transaction of an expired lock that a read at the given version has found. It returns
	// true if the transaction is alive.
	resolve func(c *client, l *kvrpcpb.LockInfo, version uint64) (alive bool, err error)
	// page is the limit of a scan's request.
	page uint32
	// gets is set if a scan reads a locked key again with a get, and not the whole page.
	gets bool
	// prewrite completes a prewrite request.
	prewrite func(*kvrpcpb.PrewriteRequest)
}

var errLocked = errors.New("a lock of another transaction stays")

// unlocked repeats a request until it meets no locks. try returns the errors that the client has found.
func (c *client) unlocked(version uint64, try func() ([]*kvrpcpb.KeyError, error)) error {
	for n := range attempts {
		found, err := try()
		if err != nil || len(found) == 0 {
			return err
		}
		alive := false
		for _, e := range found {
			if e.Locked == nil {
				return errors.New(e.String())
			}
			waits, err := c.resolve(c, e.Locked, version)
			if err != nil {
				return err
			}
			alive = alive || waits
		}
		if alive {
			backOff(n)
		}
	}
	return errLocked
}

// errorOf returns a key error as an error, or nil.
func errorOf(e *kvrpcpb.KeyError, err error) error {
	if err == nil && e != nil {
		err = errors.New(e.String())
	}
	return err
}

// errorsIn returns the errors of pairs.
func errorsIn(pairs []*kvrpcpb.KvPair) (found []*kvrpcpb.KeyError) {
	for _, p := range pairs {
		if p.Error != nil {
			found = append(found, p.Error)
		}
	}
	return found
}

func (c *client) get(key string, version uint64) (value []byte, err error) {
	err = c.unlocked(version, func() ([]*kvrpcpb.KeyError, error) {
		resp, _, err := send(c, key, tikvpb.TikvClient.KvGet, func(at *place) *kvrpcpb.GetRequest {
			return &kvrpcpb.GetRequest{Context: at.context, Key: []byte(key), Version: version}
		})
		if err != nil || resp.Error == nil {
			value = resp.GetValue()
			return nil, err
		}
		return []*kvrpcpb.KeyError{resp.Error}, nil
	})
	return value, err
}

// batchGet reads keys of one region.
func (c *client) batchGet(version uint64, wanted ...string) (pairs []*kvrpcpb.KvPair, err error) {
	err = c.unlocked(version, func() ([]*kvrpcpb.KeyError, error) {
		resp, _, err := send(c, wanted[0], tikvpb.TikvClient.KvBatchGet, func(at *place) *kvrpcpb.BatchGetRequest {
			return &kvrpcpb.BatchGetRequest{Context: at.context, Keys: asBytes(wanted), Version: version}
		})
		pairs = resp.GetPairs()
		return errorsIn(pairs), err
	})
	return pairs, err
}

// scan reads all keys. If a page has fewer rows than its limit, the scan assumes that the region has no more.
func (c *client) scan(version uint64) (all []*kvrpcpb.KvPair, err error) {
	for start := ""; ; {
		page, at, err := c.readPage(start, version)
		if err != nil {
			return nil, err
		}
		if all = append(all, page...); len(page) == int(c.page) {
			start = string(page[len(page)-1].Key) + "\x00"
		} else if start = at.end; start == "" {
			return all, nil
		}
	}
}

func (c *client) readPage(start string, version uint64) (page []*kvrpcpb.KvPair, at *place, err error) {
	err = c.unlocked(version, func() ([]*kvrpcpb.KeyError, error) {
		resp, found, err := send(c, start, tikvpb.TikvClient.KvScan, func(at *place) *kvrpcpb.ScanRequest {
			return &kvrpcpb.ScanRequest{Context: at.context, StartKey: []byte(start), Version: version, Limit: c.page}
		})
		page, at = resp.GetPairs(), found
		if err != nil || !c.gets {
			return errorsIn(page), err
		}
		for i, p := range page {
			if p.Error == nil {
				continue
			}
			if p.Error.Locked == nil {
				return []*kvrpcpb.KeyError{p.Error}, nil
			}
			key := p.Error.Locked.Key
			value, err := c.get(string(key), version)
			if err != nil {
				return nil, err
			}
			page[i] = &kvrpcpb.KvPair{Key: key, Value: value}
		}
		return nil, nil
	})
	return page, at, err
}

// transaction writes the same value to its sorted keys, of which the first is the primary one.
type transaction struct {
	start uint64
	ttl   uint64
	value string
	keys  []string
	// mode changes the prewrite requests.
	mode func(*kvrpcpb.PrewriteRequest)
}

// lock prewrites a transaction, with a request for each region, and returns the answers.
func (c *client) lock(t *transaction) (answers []*kvrpcpb.PrewriteResponse, err error) {
	if t.start, err = c.timestamp(); err != nil {
		return nil, err
	}
	err = c.eachRegion(t.keys, func(keys []string) error {
		return c.unlocked(t.start, func() ([]*kvrpcpb.KeyError, error) {
			resp, _, err := send(c, keys[0], tikvpb.TikvClient.KvPrewrite, func(at *place) *kvrpcpb.PrewriteRequest {
				return c.prewriteOf(t, at, keys)
			})
			if err == nil && len(resp.Errors) == 0 {
				answers = append(answers, resp)
			}
			return resp.GetErrors(), err
		})
	})
	return answers, err
}

// eachRegion calls f for sorted keys, with the keys of one region at a time.
func (w *wire) eachRegion(keys []string, f func([]string) error) error {
	for len(keys) > 0 {
		at, err := w.locate(keys[0])
		if err != nil {
			return err
		}
		n := len(keys)
		if at.end != "" {
			n, _ = slices.BinarySearch(keys, at.end)
		}
		if err := f(keys[:n]); err != nil {
			return err
		}
		keys = keys[n:]
	}
	return nil
}

func (c *client) prewriteOf(t *transaction, at *place, keys []string) *kvrpcpb.PrewriteRequest {
	req := &kvrpcpb.PrewriteRequest{
		Context: at.context, StartVersion: t.start, LockTtl: t.ttl, PrimaryLock: []byte(t.keys[0]),
	}
	for _, key := range asBytes(keys) {
		req.Mutations = append(req.Mutations, &kvrpcpb.Mutation{Key: key, Value: []byte(t.value)})
	}
	c.prewrite(req)
	if t.mode != nil {
		t.mode(req)
	}
	return req
}

// commit commits sorted keys that the transaction has locked.
func (c *client) commit(t *transaction, commitTS uint64, keys ...string) error {
	return c.eachRegion(keys, func(keys []string) error {
		resp, _, err := send(c, keys[0], tikvpb.TikvClient.KvCommit, func(at *place) *kvrpcpb.CommitRequest {
			return &kvrpcpb.CommitRequest{
				Context: at.context, StartVersion: t.start, CommitVersion: commitTS, Keys: asBytes(keys),
			}
		})
		return errorOf(resp.GetError(), err)
	})
}

// write commits in two phases, and returns the commit's timestamp.
func (c *client) write(value string, keys ...string) (commitTS uint64, err error) {
	t := &transaction{ttl: 3000, value: value, keys: keys}
	if _, err = c.lock(t); err == nil {
		commitTS, err = c.timestamp()
	}
	if err != nil {
		return 0, err
	}
	return commitTS, c.commit(t, commitTS, keys...)
}

func asBytes(keys []string) [][]byte {
	all := make([][]byte, len(keys))
	for i, key := range keys {
		all[i] = []byte(key)
	}
	return all
}
