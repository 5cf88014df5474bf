package kvclient

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/userdata"
)

// Condition is what a check compares.
type Condition int

// The conditions.
const (
	Exists Condition = iota
	Absent
	HasVersion
	HasValue
	// Between holds for a decimal int64 from AtLeast to AtMost. An absent key counts as 0, as it does for Add.
	Between
)

// Check is a condition on the state of a key before a request.
type Check struct {
	Key             []byte
	Condition       Condition
	Version         string
	Value           []byte
	AtLeast, AtMost int64
}

// violation says why a row fails the check; "" if it holds.
func (c *Check) violation(r Row) string {
	switch {
	case c.Condition == Between:
		return c.outOfBounds(r)
	case r.Value == nil && c.Condition != Absent:
		return "is absent"
	case r.Value != nil && c.Condition == Absent:
		return "exists"
	case c.Condition == HasValue && !bytes.Equal(r.Value, c.Value):
		return "has another value"
	case c.Condition == HasVersion && r.Version != c.Version:
		return "has version " + r.Version
	}
	return ""
}

func (c *Check) outOfBounds(r Row) string {
	var n int64
	var err error
	if r.Value != nil {
		n, err = strconv.ParseInt(string(r.Value), 10, 64)
	}
	switch {
	case err != nil:
		return "is no decimal integer of 64 bits"
	case n < c.AtLeast:
		return fmt.Sprintf("is %d, which is below %d", n, c.AtLeast)
	case n > c.AtMost:
		return fmt.Sprintf("is %d, which is above %d", n, c.AtMost)
	}
	return ""
}

// Kind is the kind of an operation.
type Kind string

// The kinds.
const (
	Get    Kind = "get"
	Put    Kind = "put"
	Delete Kind = "delete"
	// Add adds to a value that is a decimal int64. An absent key counts as 0.
	Add Kind = "add"
	// Max and Min keep the greater or the less of such a value and a number. An absent key gets the number.
	Max Kind = "max"
	Min Kind = "min"
)

// Computes reports whether an operation makes its value from the old one.
func (k Kind) Computes() bool { return k == Add || k == Max || k == Min }

// Op is an operation on a key. It sees the earlier operations of its request.
type Op struct {
	Kind Kind
	// Value is that of a put.
	Key, Value []byte
	// By is the number of an operation that computes.
	By int64
	// A put of a transaction may have a Lease, or a TTL in seconds that replaces that of the request. An add
	// may have a TTL, which applies only if its key has no running one.
	Lease lease.ID
	TTL   uint64
}

// Request performs its operations if all its checks hold.
type Request struct {
	Checks []Check
	Ops    []Op
	// TTL is the time in seconds after which the puts of the request expire; 0 means never.
	TTL uint64
	// Locking is 0 unless the request takes a lock.
	Locking Locking
	// ShowValues is the form in which failed checks return the present values; empty if they do not.
	ShowValues form.Form
	// Receipt is the result of ReceiptKey for a request that must be applied only once, or nil.
	Receipt []byte
	// Snapshot is the state that a request without writes reads. The zero value is the present.
	Snapshot Snapshot
	// Transaction is nil unless the request commits after reads of earlier requests.
	Transaction *Transaction
	// Acks are the batches of consumers that the request acknowledges.
	Acks  []Cursor
	Admit Admit
}

// Result is the result of a request.
type Result struct {
	// Rows has the state of each operation's key after that operation. The answer from a restored receipt has
	// no versions and no Timestamp.
	Rows []Row
	// Timestamp is that of the commit, or of the snapshot if nothing was written. It is 0 for raw keys.
	Timestamp uint64
	// Held is set if a request for a lock has left its key unchanged, because its lease held it already.
	Held bool
}

// Has reports whether the request has an operation of a kind.
func (r *Request) Has(kind Kind) bool {
	return slices.ContainsFunc(r.Ops, func(op Op) bool { return op.Kind == kind })
}

// Writes reports whether the request can change a key.
func (r *Request) Writes() bool {
	return r.Has(Put) || r.Has(Delete) || r.Computes() || len(r.Acks) > 0
}

// Computes reports whether the request has an operation that computes.
func (r *Request) Computes() bool {
	return slices.ContainsFunc(r.Ops, func(op Op) bool { return op.Kind.Computes() })
}

// Keys returns all keys that the request names, sorted and without repetitions.
func (r *Request) Keys() [][]byte { return r.keys(Get, Add, Max, Min, Put, Delete) }

// reads returns the keys on whose state the request depends.
func (r *Request) reads() [][]byte { return r.keys(Get, Add, Max, Min) }

func (r *Request) keys(kinds ...Kind) (keys [][]byte) {
	for _, c := range r.Checks {
		keys = append(keys, c.Key)
	}
	for _, op := range r.Ops {
		if slices.Contains(kinds, op.Kind) {
			keys = append(keys, op.Key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// ErrTooManyOps rejects a request beyond MaxOps.
var ErrTooManyOps = errcode.Errorf(errcode.TooLarge, "the request has more than %d checks and operations: divide it", MaxOps)

// Validate returns an error for a request that can never be applied to raw keys, or to transactions.
func (r *Request) Validate(raw bool) error {
	size, keys := 0, r.Keys()
	for _, c := range r.Checks {
		size += len(c.Key) + len(c.Value)
	}
	for _, op := range r.Ops {
		size += len(op.Key) + len(op.Value)
		if err := r.checkExpiry(op, raw); err != nil {
			return err
		}
	}
	for _, key := range keys {
		if err := CheckKey(key); err != nil {
			return err
		}
		if !raw && IsReceipt(key) {
			return errcode.Errorf(errcode.Invalid, "keys that begin with %q are reserved for the receipts of idempotency keys and for leases",
				ReceiptPrefix)
		}
	}
	switch {
	case len(keys)+len(r.Acks) == 0:
		return errcode.Errorf(errcode.Invalid, "the request has no operation")
	case r.Locking != 0 && len(r.Ops[0].Value) == 0:
		return errcode.Errorf(errcode.Invalid, "the value of a lock is empty: send one, such as the holder's name")
	case r.Transaction == nil && len(r.Checks)+len(r.Ops) > MaxOps:
		return ErrTooManyOps
	case size > MaxBytes:
		return errcode.Errorf(errcode.TooLarge, "the keys and values of the request have %d bytes, and the limit is %d MiB", size, MaxBytes>>20)
	case r.Transaction != nil:
		return r.validateTransaction(raw)
	case raw && r.Receipt != nil:
		return errcode.Errorf(errcode.Unsupported, "raw keys have no transactions, so an Idempotency-Key cannot protect their writes")
	case raw && len(keys) > 1 && (len(r.Checks) > 0 || r.Writes() && len(r.reads()) > 0):
		return errcode.Errorf(errcode.Unsupported, "raw keys have no transactions, so a request that reads and writes can name only one key")
	case r.Receipt != nil && (r.Has(Get) || !r.Writes()):
		return errcode.Errorf(errcode.Invalid, "a request with an Idempotency-Key must write, and cannot have gets")
	}
	return nil
}

// longestKey is the greatest value of the stores' setting storage.max-key-size.
const longestKey = 32 << 10

// CheckKey returns an error for a key that no request can name. Keys up to longestKey are left for the stores
// to check, because their limit is a setting. With a lower limit here, a scan could return a key that no get
// can read.
func CheckKey(key []byte) error {
	if len(key) > longestKey {
		return errcode.Errorf(errcode.TooLarge, "a key has %d bytes, and the limit is %d, or up to %d with the stores' storage.max-key-size",
			len(key), MaxKey, longestKey)
	}
	if len(key) == 0 {
		return errcode.Errorf(errcode.Invalid, "a key is empty")
	}
	return nil
}

// CheckBound returns an error for the bound of a range that is too long. A bound may have one byte more than
// a key, so that a range can begin or end just after the longest key.
func CheckBound(bound []byte) error {
	if len(bound) > longestKey+1 {
		return errcode.Errorf(errcode.TooLarge, "the bound of a range is longer than any key, whose limit is %d bytes", longestKey)
	}
	return nil
}

// uncommitted is the version of a row that the request has written, until its real version is known.
const uncommitted = "?"

// evaluate checks a request against the rows of reads, and returns the rows of its result.
func (r *Request) evaluate(reads []Row) ([]Row, error) {
	state := make(map[string]Row, len(reads))
	for _, row := range reads {
		state[string(row.Key)] = row
	}
	if err := r.check(state); err != nil {
		return nil, err
	}
	rows, size := make([]Row, len(r.Ops)), 0
	for i, op := range r.Ops {
		row := state[string(op.Key)]
		switch op.Kind {
		case Get:
			size += len(op.Key) + len(row.Value)
		case Put:
			row = Row{Value: present(op.Value), Version: uncommitted}
		case Delete:
			row = Row{}
		default:
			sum, err := writeOps[op.Kind].Compute(op.Key, row.Value, op.By)
			if err != nil {
				return nil, err
			}
			row = Row{Value: sum, Version: uncommitted}
		}
		row.Key = op.Key
		rows[i], state[string(op.Key)] = row, row
	}
	if size > MaxBytes && len(rows) > 1 {
		return nil, errReadsTooMuch
	}
	return rows, nil
}

// maxShown limits the values that the failed checks of a request return together. Its receipt has them too.
const maxShown = 64 << 10

// shown returns bytes for an error's JSON, in the preferred form if that is possible.
func shown(b []byte, preferred form.Form) (text string, encoding form.Form) {
	if encoding = preferred; !utf8.Valid(b) {
		encoding = form.Base64
	}
	text, _ = encoding.Encode(b) // only text that is not UTF-8 fails
	return text, encoding
}

// check returns an error that lists the checks that do not hold. Its text explains the first ones.
func (r *Request) check(state map[string]Row) error {
	const explained = 3
	var failed []Failure
	var reasons []string
	room := maxShown
	for i, c := range r.Checks {
		row := state[string(c.Key)]
		reason := c.violation(row)
		if reason == "" {
			continue
		}
		f := Failure{Index: i}
		if row.Value != nil {
			f.Version = &row.Version
		}
		if row.Value != nil && r.ShowValues != "" && len(row.Value) <= room {
			room -= len(row.Value)
			text, encoding := shown(row.Value, r.ShowValues)
			f.Value, f.Encoding = &text, encoding
		}
		if failed = append(failed, f); len(failed) <= explained {
			reasons = append(reasons, fmt.Sprintf("%.100q %s", userdata.Key(c.Key), reason))
		}
	}
	if len(failed) == 0 {
		return nil
	}
	if len(failed) > explained {
		reasons = append(reasons, fmt.Sprintf("%d more checks fail", len(failed)-explained))
	}
	return &Error{Code: errcode.CheckFailed, Failed: failed, Text: "nothing was written, because " + strings.Join(reasons, ", and ")}
}

// writes returns those rows of evaluate that must be written: the last change of each key.
func (r *Request) writes(rows []Row) (last []Row) {
	seen := make(map[string]bool)
	for i, row := range slices.Backward(rows) {
		if r.Ops[i].Kind != Get && !seen[string(row.Key)] {
			last, seen[string(row.Key)] = append(last, row), true
		}
	}
	return last
}

// committed returns the result of a request whose writes have taken effect.
func committed(rows []Row, commitTS uint64) Result {
	for i := range rows {
		switch r := &rows[i]; {
		case r.Version != uncommitted:
		case commitTS == 0:
			r.Version = RawVersion(r.Value)
		default:
			r.Version = TxnVersion(commitTS)
		}
	}
	return Result{Rows: rows, Timestamp: commitTS}
}
