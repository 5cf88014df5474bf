package bench

import (
	"bytes"
	"context"
	stderrors "errors"
	"iter"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal"
)

// The libraries that can run the transactions of a workload. client-go always loads the keys and checks the
// totals, so that both libraries meet the same data, and package shoal is not its own witness.
const (
	ClientGo  = "client-go"
	OwnClient = "shoal"
)

func (o *Txn) validateClient() error {
	switch {
	case o.Client != "" && o.Client != ClientGo && o.Client != OwnClient:
		return errors.Errorf("--client is %q; it must be client-go or shoal", o.Client)
	case o.Client == OwnClient && o.TxnMode != TxnMode{}:
		return errors.New("--pessimistic, --fair, --async-commit and --one-pc are options of client-go; " +
			"package shoal has none")
	case o.Client != OwnClient && o.Workload == Add:
		return errors.New("--workload add needs --client shoal; with client-go, use --workload rmw")
	case o.Client != OwnClient && o.Workload == List:
		return errors.New("--workload list needs --client shoal; with client-go, use --workload scan")
	case o.Client != OwnClient && o.Workload == Mixed:
		return errors.New("--workload mixed needs --client shoal")
	}
	return nil
}

// maxRows returns the greatest number of rows of a scan.
func (o *Txn) maxRows() int {
	if o.Client == OwnClient && o.Workload != Queue {
		return maxKeys
	}
	return maxScan
}

func openOwn(ctx context.Context, o Options) (*shoal.DB, error) {
	options := shoal.Options{Keyspace: o.Keyspace}
	options.TLS.CA, options.TLS.Cert, options.TLS.Key = o.Security.CA, o.Security.Cert, o.Security.Key
	return shoal.Open(ctx, strings.Split(o.PD, ","), options)
}

// ownClient is a client that uses package shoal, which restarts its transactions by itself.
type ownClient struct{ *txnClient }

func (c ownClient) do(ctx context.Context) (err error) {
	switch c.Workload {
	case Read, Absent:
		err = c.get(ctx)
	case Scan, Reverse:
		r, options := c.rangeOfScan()
		err = c.own.View(ctx, func(tx *shoal.Tx) error { return c.checkRows(tx.Scan(r, options...)) })
	case List:
		r, options := c.rangeOfScan()
		err = c.checkRows(c.own.Scan(ctx, r, options...))
	case Mixed:
		err = c.getOrPut(ctx)
	default:
		err = c.update(ctx)
	}
	if err == nil {
		c.commits++
	}
	return err
}

func (c ownClient) get(ctx context.Context) error {
	key := c.key(c.keys[0])
	value, err := getOwn(ctx, c.own, key)
	switch {
	case err != nil:
	case c.Workload != Absent:
		_, err = c.amount(key, value)
	case value != nil:
		err = errWrong
	}
	return err
}

func (c ownClient) getOrPut(ctx context.Context) error {
	if c.kind == mixGet {
		return c.get(ctx)
	}
	stamp(c.value, int(c.keys[0]), opening)
	return c.own.Put(ctx, c.key(c.keys[0]), c.value)
}

func (c ownClient) rangeOfScan() (shoal.Range, []shoal.ScanOption) {
	from, to := c.scanned()
	if c.Workload == Reverse {
		return shoal.Range{Start: from, End: to}, []shoal.ScanOption{shoal.Limit(c.Rows), shoal.Reverse()}
	}
	return shoal.Range{Start: from, End: to}, []shoal.ScanOption{shoal.Limit(c.Rows)}
}

// checkRows reads the rows of a scan, and checks the first key and their number.
func (c ownClient) checkRows(rows iter.Seq2[shoal.Row, error]) error {
	missing := min(uint64(c.Rows), c.limit-c.keys[0])
	if c.Workload == Reverse {
		missing = min(uint64(c.Rows), c.keys[0]+1)
	}
	first := c.key(c.keys[0])
	for row, err := range rows {
		if err != nil {
			return err
		}
		if first != nil && !bytes.Equal(row.Key, first) {
			return errMissing
		}
		first, missing = nil, missing-1
	}
	if missing != 0 {
		return errMissing
	}
	return nil
}

func (c ownClient) update(ctx context.Context) error {
	repeated := false
	c.total.begin(c.added())
	err := c.own.Update(ctx, func(tx *shoal.Tx) error {
		if repeated {
			c.aborts["conflict"]++
		}
		repeated = true
		return c.change(tx)
	})
	c.total.end(c.added(), err)
	return err
}

func (c ownClient) change(tx *shoal.Tx) error {
	put := func(key, value []byte) error { return tx.Put(key, value) }
	switch c.Workload {
	case Add:
		return tx.Add(c.key(c.keys[0]), 1)
	case Insert:
		return c.write(put, nil)
	case Queue:
		return c.rotateQueue(tx)
	}
	keys := c.drawnKeys()
	values, err := tx.GetMany(keys...)
	if err != nil {
		return err
	}
	amounts := make([]uint64, len(keys))
	for i, key := range keys {
		if amounts[i], err = c.amount(key, values[i]); err != nil {
			return err
		}
	}
	return c.write(put, amounts)
}

func (c ownClient) rotateQueue(tx *shoal.Tx) error {
	keys, _, err := scanOwn(tx, []byte(c.queue()), []byte(c.queue()+"~"), c.Rows)
	if err == nil && len(keys) == c.Rows {
		err = tx.Delete(keys[0])
	}
	if err != nil {
		return err
	}
	now, err := tx.Timestamp()
	if err != nil {
		return err
	}
	return tx.Put(c.queued(uint64(now)))
}

// getOwn returns nil for an absent key.
func getOwn(ctx context.Context, db *shoal.DB, key []byte) ([]byte, error) {
	value, err := db.Get(ctx, key)
	if stderrors.Is(err, shoal.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

// scanOwn returns up to limit pairs of [from, to).
func scanOwn(tx *shoal.Tx, from, to []byte, limit int) (keys, values [][]byte, err error) {
	for row, err := range tx.Scan(shoal.Range{Start: from, End: to}, shoal.Limit(limit)) {
		if err != nil {
			return nil, nil, err
		}
		keys, values = append(keys, row.Key), append(values, row.Value)
	}
	return keys, values, nil
}

// ownTxn serves the workloads of a comparison through package shoal.
type ownTxn struct {
	*shoalTxn
	db *shoal.DB
}

func (s *ownTxn) write(ctx context.Context, keys, values [][]byte) error {
	return s.db.Update(ctx, func(tx *shoal.Tx) (err error) {
		for i := 0; i < len(keys) && err == nil; i++ {
			if values[i] == nil {
				err = tx.Delete(keys[i])
			} else {
				err = tx.Put(keys[i], values[i])
			}
		}
		return err
	})
}

func (s *ownTxn) read(ctx context.Context, key []byte) ([]byte, error) { return getOwn(ctx, s.db, key) }

func (s *ownTxn) scan(ctx context.Context, start, end []byte, limit int) (keys, values [][]byte, err error) {
	err = s.db.View(ctx, func(tx *shoal.Tx) (err error) {
		keys, values, err = scanOwn(tx, start, end, limit)
		return err
	})
	return keys, values, err
}

func (s *ownTxn) close() {
	_ = s.db.Close() // all operations have ended
	s.shoalTxn.close()
}
