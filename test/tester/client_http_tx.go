package tester

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/shoal-kv/shoal/internal/wait"
)

// maxOperations limits the checks and operations of a request without read or transaction.
const maxOperations = 1000

// httpTx is a transaction of several requests. Its reads do not see its writes.
type httpTx struct {
	ctx  context.Context
	d    *httpDriver
	call *Call
	// at and id are set by the first read.
	at uint64
	id string

	rows   map[Key]httpRow
	ranges []object
	fences []object
	writes map[Key]write
}

type object = map[string]any

func (d *httpDriver) transact(ctx context.Context, c *Call, at uint64, fn func(transaction) error) (uint64, error) {
	for run := 0; ; run++ {
		tx := &httpTx{ctx: ctx, d: d, call: c, at: at, rows: map[Key]httpRow{}, writes: map[Key]write{}}
		if err := fn(tx); err != nil || len(tx.writes) == 0 {
			return 0, err
		}
		commit, err := tx.commit(run > 0)
		e, _ := errors.AsType[*httpError](err)
		// With Twice, a copy of the commit that fails rolls the other copy back.
		again := e != nil && (e.Status == http.StatusPreconditionFailed ||
			e.RolledBack && (e.Code == "conflict" || e.Code == "unavailable" && c.Twice))
		if !again || !wait.Sleep(ctx, rand.N(time.Millisecond<<min(run, 7))) {
			return commit, err
		}
	}
}

func (tx *httpTx) commit(retry bool) (uint64, error) {
	var ops []object
	for _, key := range slices.Sorted(maps.Keys(tx.writes)) {
		ops = append(ops, operationOf(tx.writes[key]))
	}
	body, c := object{"ops": ops, "checks": tx.fences}, *tx.call
	if tx.d.promise(&c).Checked && len(tx.ranges) == 0 && len(tx.rows)+len(tx.fences)+len(ops) <= maxOperations {
		body["checks"] = append(tx.checks(), tx.fences...)
	} else if _, err := tx.timestamp(); err != nil {
		return 0, err
	} else {
		read := object{"ranges": tx.ranges, "keys": bytesOf(slices.Sorted(maps.Keys(tx.rows)))}
		c.Mode, body["read"] = "read", read
		if tx.id == "" {
			read["at"] = decimal(tx.at)
		} else {
			body["transaction"], body["retry"] = tx.id, retry
		}
	}
	return tx.d.commit(tx.ctx, &c, request{method: http.MethodPost, path: "/atomic", body: body}, tx.id != "")
}

func operationOf(w write) object {
	op := object{"op": "delete", "key": encode(w.Key)}
	if w.Adds {
		op["op"], op["by"] = cmp.Or(w.Keeps, "add"), strconv.FormatInt(w.By, 10)
	} else if w.data != nil {
		op["op"], op["value"] = "put", w.data
	}
	if w.TTL != 0 {
		op["ttl"] = w.TTL.Duration().String()
	}
	if w.Lease != "" {
		op["lease"] = w.Lease
	}
	return op
}

// checks returns a check for each key that was read, in all the forms that a check can have.
func (tx *httpTx) checks() (checks []object) {
	for key, row := range tx.rows {
		check := object{"key": encode(key)}
		_, isNumber := valueOf(row.Value).plus(0)
		switch {
		case row.Value == nil:
			check["exists"] = false
		case row.Version%2 == 0 || len(row.Value) > 64:
			check["version"] = decimal(row.Version)
		case isNumber && row.Value[0] != '0':
			check["at_least"], check["at_most"] = string(row.Value), string(row.Value)
		default:
			check["value"] = row.Value
		}
		checks = append(checks, check)
	}
	return checks
}

func (*httpTx) buffers() bool { return false }

// read sends a read in the transaction's snapshot, or lets the read choose it.
func (tx *httpTx) read(r request, into any) (answer, error) {
	switch c := tx.call; {
	case r.query.Has("cursor"):
	case tx.at != 0:
		r.query.Set("at", decimal(tx.at))
	case c.From == "stale" && c.Time > 0:
		r.query["stale"], r.query["max_stale"] = []string{""}, []string{c.Time.Duration().String()}
	case c.From == "stale":
		r.query.Set("stale", "")
	case c.Mode == "begin" && r.path != "/begin":
		r.query.Set("begin", "")
	}
	a, err := tx.d.send(tx.ctx, r, into)
	if err != nil && codeOf(err) != "not_found" {
		return a, err
	}
	at := a.number("Shoal-Timestamp")
	if at == 0 || tx.at != 0 && at != tx.at {
		return a, broken("a read of %s at %d has the timestamp %d", r.path, tx.at, at)
	}
	if tx.at == 0 && tx.call.Mode == "begin" {
		tx.id = a.header.Get("Shoal-Transaction")
	}
	if tx.call.Hold && tx.at == 0 {
		hold := request{method: http.MethodPost, path: "/hold", query: url.Values{"at": {decimal(at)}}}
		if _, err := tx.d.send(tx.ctx, hold, nil); err != nil && codeOf(err) != "busy" { // holds have a low rate
			return a, err
		}
	}
	tx.at = at
	return a, err
}

func (tx *httpTx) timestamp() (_ uint64, err error) {
	if tx.at == 0 {
		_, err = tx.read(request{method: http.MethodPost, path: "/begin", query: url.Values{}}, nil)
	}
	return tx.at, err
}

func (tx *httpTx) get(keys []Key, many bool) ([][]byte, error) {
	for part := range slices.Chunk(distinct(keys), maxOperations) {
		if err := tx.fetch(part, many); err != nil {
			return nil, err
		}
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i] = tx.rows[key].Value
	}
	return values, nil
}

func distinct(keys []Key) []Key { return slices.Compact(slices.Sorted(slices.Values(keys))) }

// fetch divides a batch whose answer would be too large.
func (tx *httpTx) fetch(keys []Key, many bool) error {
	if !many {
		a, err := tx.read(request{method: http.MethodGet, path: "/keys", query: keyQuery(keys[0])}, nil)
		if codeOf(err) == "not_found" {
			a.body, err = nil, nil
		}
		tx.rows[keys[0]] = httpRow{Value: a.body, Version: a.number("ETag")}
		return err
	}
	var ops []object
	for _, key := range keys {
		ops = append(ops, object{"op": "get", "key": encode(key)})
	}
	var batch struct{ Results []httpRow }
	r := request{method: http.MethodPost, path: "/batch", query: url.Values{}, body: object{"ops": ops}}
	_, err := tx.read(r, &batch)
	if half := len(keys) / 2; codeOf(err) == "too_large" && half > 0 {
		if err := tx.fetch(keys[:half], true); err != nil {
			return err
		}
		return tx.fetch(keys[half:], true)
	}
	if err == nil && len(batch.Results) != len(keys) {
		return broken("a batch of %d gets has %d results", len(keys), len(batch.Results))
	}
	for i, row := range batch.Results {
		tx.rows[keys[i]] = row
	}
	return err
}

// scan makes the commit depend on the whole range, which is more than it must.
func (tx *httpTx) scan(s *Step, yield func(Key, []byte) bool) error {
	return httpReader{tx, s, map[Key]uint64{}}.scan(s, yield)
}

// httpReader has the options of a step.
type httpReader struct {
	*httpTx
	step     *Step
	versions map[Key]uint64
}

func (tx *httpTx) reader(s *Step, versions map[Key]uint64) transaction {
	return httpReader{tx, s, versions}
}

func (tx httpReader) get(keys []Key, many bool) ([][]byte, error) {
	named := maps.Clone(tx.rows)
	values, err := tx.httpTx.get(keys, many)
	tx.versions[keys[0]] = tx.rows[keys[0]].Version
	if tx.step.Peek {
		tx.rows = named
	}
	return values, err
}

func (tx *httpTx) deleteRange(s *Step) error {
	return tx.scan(&Step{Span: s.Span, Prefix: s.Prefix, KeysOnly: true}, func(key Key, _ []byte) bool {
		return tx.write(write{Write: Write{Key: key}}) == nil
	})
}

// scanRequest returns a GET, or for a scan of keys a POST.
func scanRequest(query url.Values) request {
	r := request{method: http.MethodGet, path: "/scan", query: maps.Clone(query)}
	if query.Has("keys_only") {
		body := object{}
		for _, name := range []string{"prefix", "start", "end", "cursor"} {
			if query.Has(name) {
				body[name] = query.Get(name)
				r.query.Del(name)
			}
		}
		r.method, r.body = http.MethodPost, body
	}
	return r
}

func (tx httpReader) scan(s *Step, yield func(Key, []byte) bool) error {
	query, span := boundsOf(s)
	if !s.Peek {
		tx.ranges = append(tx.ranges, span)
	}
	for name, on := range map[string]bool{"reverse": s.Reverse, "keys_only": s.KeysOnly, "versions": s.Versions} {
		if on {
			query.Set(name, "")
		}
	}
	if s.Limit > 0 {
		query.Set("limit", strconv.Itoa(s.Limit))
	}
	for count := 0; ; {
		var page struct {
			Rows   []httpRow
			Cursor string
		}
		if _, err := tx.read(scanRequest(query), &page); err != nil {
			return err
		}
		for _, row := range page.Rows {
			count++
			tx.versions[Key(row.Key)] = row.Version
			if !yield(Key(row.Key), row.Value) || count == s.Limit {
				return nil
			}
		}
		query.Set("cursor", page.Cursor)
		if page.Cursor == "" {
			return nil
		}
		if s.Limit == 0 {
			query.Set("limit", "10000")
		}
	}
}

func (tx *httpTx) write(w write) error {
	tx.writes[w.Key] = w
	return nil
}

func (tx *httpTx) fence(l lock) error {
	held := l.(httpLock)
	if err := tx.fetch([]Key{held.key}, false); err != nil {
		return err
	}
	if tx.rows[held.key].Version != held.version {
		return &httpError{Code: "lock_lost", Text: "the lock's key has another version"}
	}
	tx.fences = []object{{"key": encode(held.key), "version": decimal(held.version)}}
	return nil
}
