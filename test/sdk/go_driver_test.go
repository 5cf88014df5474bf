//go:build clients

package sdk

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
)

// kinds has the names that the other languages have for errors.
var kinds = map[error]string{
	shoal.ErrUndetermined: "Undetermined", shoal.ErrUnavailable: "Unavailable", shoal.ErrTooLarge: "TooLarge",
	shoal.ErrTooOld: "TooOld", shoal.ErrNotInteger: "NotInteger", shoal.ErrInvalid: "Invalid", shoal.ErrConflict: "Conflict",
	shoal.ErrThrottled: "Throttled", shoal.ErrDenied: "Denied", shoal.ErrLockLost: "LockLost",
}

// goClient is the driver for package shoal.
type goClient struct {
	ctx     context.Context
	db      *shoal.DB
	marked  shoal.Timestamp
	lock    *shoal.Lock
	trace   []string
	atPause func()
}

func (to target) connect(t *testing.T) (*shoal.DB, error) {
	o := shoal.Options{Keyspace: to.keyspace}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = to.tls.CA, to.tls.Cert, to.tls.Key
	db, err := shoal.Open(t.Context(), to.cluster.Endpoints(), o)
	if err == nil {
		t.Cleanup(func() { require.NoError(t, db.Close()) })
	}
	return db, err
}

func open(t *testing.T, to target) *shoal.DB {
	db, err := to.connect(t)
	require.NoError(t, err)
	return db
}

// goDriver reports an error of Open at each step, because the other clients connect only then.
func goDriver(t *testing.T, to target) driver {
	db, unopened := to.connect(t)
	c := &goClient{db: db}
	return func(s step, atPause func()) []string {
		ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(time.Duration(s.Timeout)*time.Millisecond, 2*timeout))
		defer cancel()
		c.ctx, c.trace, c.atPause = ctx, nil, atPause
		err := unopened
		if err == nil {
			err = c.run(s, nil, true)
		}
		if e, ok := errors.AsType[*shoal.Error](err); ok && errors.Is(err, shoal.ErrConflict) {
			c.trace = append(c.trace, string(e.Key))
		}
		for kind, name := range kinds {
			if errors.Is(err, kind) {
				t.Logf("%.300v", err)
				return append(c.trace, "!"+name)
			}
		}
		if err != nil {
			return append(c.trace, "!"+err.Error())
		}
		return c.trace
	}
}

func (c *goClient) runAll(steps []step, tx *shoal.Tx, first bool) error {
	for _, s := range steps {
		if err := c.run(s, tx, first); err != nil {
			return err
		}
	}
	return nil
}

// run gives a step outside a transaction one of its own. first is set during the first run of tx.
func (c *goClient) run(s step, tx *shoal.Tx, first bool) error {
	runs := 0
	body := func(tx *shoal.Tx) error {
		runs++
		return c.runAll(s.Steps, tx, runs == 1)
	}
	switch {
	case s.Op == "update":
		return c.db.Update(c.ctx, body)
	case s.Op == "view":
		return c.db.View(c.ctx, body)
	case s.Op == "viewMarked":
		return c.db.View(c.ctx, body, shoal.At(c.marked))
	case s.Op == "watch":
		return c.watch(s)
	case s.Op == "meanwhile" && first:
		return c.runAll(s.Steps, nil, true)
	case s.Op == "ignore":
		_ = c.runAll(s.Steps, tx, first)
	case s.Op == "pause":
		c.atPause()
	case s.Op == "outlast" && !first:
		wait.Sleep(c.ctx, timeout)
	case tx == nil:
		return c.runAlone(s)
	default:
		return c.runIn(tx, s)
	}
	return nil
}

func (c *goClient) runAlone(s step) (err error) {
	switch s.Op {
	case "close":
		return c.db.Close()
	case "deleteRange":
		_, err = c.db.DeleteRange(c.ctx, shoal.Prefix(s.Key))
	case "addWithTTL":
		_, err = c.db.AddWithTTL(c.ctx, s.Key, 1, time.Hour)
	case "lock":
		var lease *shoal.Lease
		if lease, err = c.db.NewLease(c.ctx, time.Hour); err == nil {
			c.lock, err = lease.Lock(c.ctx, s.Key)
		}
	case "page":
		return c.notePage(c.db.Page(c.ctx, s.keys(), s.Cursor, s.Limit, s.options()...))
	case "unlock":
		return c.lock.Unlock(c.ctx)
	default:
		return c.run(update(s), nil, true)
	}
	return err
}

func (c *goClient) runIn(tx *shoal.Tx, s step) (err error) {
	switch s.Op {
	case "mark":
		c.marked, err = tx.Timestamp()
	case "get":
		return c.runIn(tx, getMany(string(s.Key)))
	case "getMany":
		values, err := tx.GetMany(s.Keys...)
		for _, value := range values {
			c.note(value)
		}
		return err
	case "put":
		return tx.Put(s.Key, s.Value)
	case "putWithTTL":
		return tx.Put(s.Key, s.Value, shoal.WithTTL(time.Hour))
	case "deleteRange":
		return tx.DeleteRange(shoal.Prefix(s.Key))
	case "delete":
		return tx.Delete(s.Key)
	case "add":
		return tx.Add(s.Key, s.N)
	case "scan":
		return c.scan(tx, s)
	case "page":
		return c.notePage(tx.Page(s.keys(), s.Cursor, s.Limit, s.options()...))
	case "transfer":
		values, err := tx.GetMany(s.Keys...)
		for i, value := range values {
			old, _ := strconv.ParseInt(string(value), 10, 64)
			err = cmp.Or(err, tx.Put(s.Keys[i], strconv.AppendInt(nil, old+[]int64{-s.N, s.N}[i], 10)))
		}
		return err
	}
	return err
}

func (c *goClient) note(value []byte) { c.trace = append(c.trace, cmp.Or(string(value), "absent")) }

// keys returns the range of a scan or a page.
func (s step) keys() shoal.Range {
	return shoal.Range(keyrange.Prefix(s.Key).Intersect(keyrange.Range{Start: s.Value, End: s.End}))
}

func (s step) options() (options []shoal.ScanOption) {
	if s.Reverse {
		options = append(options, shoal.Reverse())
	}
	if s.Limit > 0 {
		options = append(options, shoal.Limit(s.Limit))
	}
	return options
}

func (c *goClient) notePage(rows []shoal.Row, next string, err error) error {
	for _, row := range rows {
		c.trace = append(c.trace, string(row.Key)+"="+string(row.Value))
	}
	if err == nil {
		c.trace = append(c.trace, next)
	}
	return err
}

func (c *goClient) scan(tx *shoal.Tx, s step) error {
	for row, err := range tx.Scan(s.keys(), s.options()...) {
		if err != nil {
			return err
		}
		c.trace = append(c.trace, string(row.Key)+"="+string(row.Value))
		if s.Break {
			break
		}
	}
	return nil
}

func (c *goClient) watch(s step) error {
	keys := shoal.Prefix(s.Key)
	if len(s.Keys) > 0 {
		keys = shoal.Range{Start: s.Keys[0], End: keyrange.After(s.Keys[0])}
	}
	for batch, err := range c.db.Watch(c.ctx, keys, shoal.Timestamp(s.N)) {
		if err != nil {
			return err
		}
		for _, change := range batch.Changes {
			c.note(change.Value)
			if change.Value == nil {
				return nil
			}
		}
	}
	return nil
}
