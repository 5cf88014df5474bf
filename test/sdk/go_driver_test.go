//go:build clients

package sdk

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// kinds has the names that the other languages have for errors.
var kinds = map[error]string{
	shoal.ErrUndetermined: "Undetermined", shoal.ErrUnavailable: "Unavailable", shoal.ErrTooLarge: "TooLarge",
	shoal.ErrTooOld: "TooOld", shoal.ErrNotInteger: "NotInteger", shoal.ErrInvalid: "Invalid", shoal.ErrConflict: "Conflict",
}

// goClient is the driver for package shoal.
type goClient struct {
	ctx     context.Context
	db      *shoal.DB
	marked  shoal.Timestamp
	trace   []string
	atPause func()
}

func open(t *testing.T, to target) *shoal.DB {
	db, err := shoal.Open(t.Context(), to.cluster.Endpoints(), shoal.Options{Keyspace: to.keyspace})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func goDriver(t *testing.T, to target) driver {
	c := &goClient{db: open(t, to)}
	return func(s step, atPause func()) []string {
		ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
		defer cancel()
		c.ctx, c.trace, c.atPause = ctx, nil, atPause
		err := c.run(s, nil, true)
		for kind, name := range kinds {
			if errors.Is(err, kind) {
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
	case tx == nil:
		return c.run(update(s), nil, true)
	default:
		return c.runIn(tx, s)
	}
	return nil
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
	case "delete":
		return tx.Delete(s.Key)
	case "add":
		return tx.Add(s.Key, s.N)
	case "scan":
		return c.scan(tx, s)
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

func (c *goClient) scan(tx *shoal.Tx, s step) error {
	var options []shoal.ScanOption
	if s.Reverse {
		options = append(options, shoal.Reverse())
	}
	if s.Limit > 0 {
		options = append(options, shoal.Limit(s.Limit))
	}
	keys := keyrange.Prefix(s.Key).Intersect(keyrange.Range{Start: s.Value, End: s.End})
	for row, err := range tx.Scan(shoal.Range(keys), options...) {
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
	for batch, err := range c.db.Watch(c.ctx, shoal.Prefix(s.Key), shoal.Timestamp(s.N)) {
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
