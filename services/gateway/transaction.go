package gateway

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// A transaction over several requests leaves no state in a gateway. Its client reads at one timestamp, and
// names these reads in its commit.
//
// The ID of a transaction contains a timestamp that nobody else has got. It does not look like a timestamp,
// because two clients may read at the same one. If both used it as their identity, one of them would be told
// of the other's commit.
const transactionPrefix, transactionBase = "txn-", 36

func transactionID(start uint64) string {
	return transactionPrefix + strconv.FormatUint(start, transactionBase)
}

func parseTransactionID(id string) (uint64, error) {
	digits, ok := strings.CutPrefix(id, transactionPrefix)
	start, err := strconv.ParseUint(digits, transactionBase, 64)
	if !ok || err != nil || start == 0 {
		return 0, errors.Errorf("transaction is %.100q; it must be the header Shoal-Transaction of a read with begin", id)
	}
	return start, nil
}

// beginTransaction serves /begin, for a transaction that writes without a read.
func (c *call) beginTransaction() error {
	if _, err := c.openLeases(false); err != nil { // it needs a grant for the keyspace, and none for a key
		return err
	}
	_, s, err := c.snapshot(kvclient.Level{})
	if err != nil {
		return err
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"transaction":"` + transactionID(s.TS) + `","timestamp":` + jsonTimestamp(s.TS) + "}\n")
	return nil
}

// beginsTransaction reports whether the call's snapshot is that of a new transaction.
func (c *call) beginsTransaction() bool { return c.route == "POST begin" || c.params.flag("begin") }

// commitFields are the fields of a body that make it the commit of a transaction.
type commitFields struct {
	Transaction *string `json:"transaction"`
	Retry       bool    `json:"retry"`
	Read        *struct {
		At     *string `json:"at"`
		Keys   list    `json:"keys"`
		Ranges list    `json:"ranges"`
	} `json:"read"`
}

func (f *commitFields) present() bool { return f.Transaction != nil || f.Read != nil }

// parse returns nil if the body is a request on its own.
func (f *commitFields) parse(encoding form.Form) (t *kvclient.Transaction, err error) {
	if !f.present() {
		return nil, nil
	}
	t = &kvclient.Transaction{Exclusive: f.Transaction != nil, Retry: f.Retry}
	switch hasAt := f.Read != nil && f.Read.At != nil; {
	case hasAt == t.Exclusive:
		return nil, errors.New("a commit needs either transaction or read.at")
	case t.Exclusive:
		t.ReadAt, err = parseTransactionID(*f.Transaction)
	default:
		if t.ReadAt, err = strconv.ParseUint(*f.Read.At, 10, 64); err != nil || t.ReadAt == 0 {
			err = errors.New("read.at must be the timestamp of an earlier answer")
		}
	}
	if err != nil || f.Read == nil {
		return t, err
	}
	if t.Keys, err = parseEach("read.keys", f.Read.Keys, encoding, parseReadKey); err == nil {
		t.Ranges, err = parseEach("read.ranges", f.Read.Ranges, encoding, parseReadRange)
	}
	return t, err
}

func parseReadKey(text []byte, encoding form.Form) ([]byte, error) {
	var key string
	if err := decode(text, &key); err != nil {
		return nil, errors.New("a key must be a string")
	}
	return encoding.Parse(key)
}

// parseReadRange returns the keys that prefix, start and end all select, as in a scan.
func parseReadRange(text []byte, encoding form.Form) (keyrange.Range, error) {
	var e struct {
		Prefix string `json:"prefix"`
		Start  string `json:"start"`
		End    string `json:"end"`
	}
	if err := decode(text, &e); err != nil {
		return keyrange.Range{}, err
	}
	var keys [3][]byte
	for i, text := range []string{e.Prefix, e.Start, e.End} {
		var err error
		if keys[i], err = encoding.Parse(text); err != nil {
			return keyrange.Range{}, err
		}
	}
	return keyrange.Prefix(keys[0]).Intersect(keyrange.Range{Start: keys[1], End: keys[2]}), nil
}

// needOf returns what a request does with keys. A commit reveals whether its reads have changed, so they need
// a grant too.
func needOf(r *kvclient.Request) need {
	n := need{write: r.Writes(), keys: r.Keys()}
	if len(r.Acks) > 0 {
		n.keys = append(n.keys, reservedKey)
	}
	if r.Transaction != nil {
		n.keys, n.scans = append(n.keys, r.Transaction.Keys...), r.Transaction.Ranges
	}
	return n
}

// itemMemory is about what a commit needs for each operation, key and range, beside their bytes.
const itemMemory = 256

// admitCommit counts the memory of a commit, and gives it the keyspace's safe point.
func (c *call) admitCommit(r *kvclient.Request) error {
	t := r.Transaction
	t.SafePoint = c.state.oldest(c.keyspace)
	c.bodySize = len(c.body) + itemMemory*(len(r.Ops)+len(t.Keys)+len(t.Ranges))
	return c.hold(0)
}
