package kvclient

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Condition is what a check compares.
type Condition int

// The conditions.
const (
	Exists Condition = iota
	Absent
	HasVersion
	HasValue
)

// Check is a condition on the state of a key before a request.
type Check struct {
	Key       []byte
	Condition Condition
	Version   string
	Value     []byte
}

func (c *Check) holds(r Row) bool {
	switch c.Condition {
	case Absent:
		return r.Value == nil
	case HasVersion:
		return r.Value != nil && r.Version == c.Version
	case HasValue:
		return r.Value != nil && bytes.Equal(r.Value, c.Value)
	}
	return r.Value != nil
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
)

// Op is an operation on a key. It sees the earlier operations of its request.
type Op struct {
	Kind Kind
	// Value is that of a put.
	Key, Value []byte
	// By is the summand of an add.
	By int64
}

// Request performs its operations if all its checks hold.
type Request struct {
	Checks []Check
	Ops    []Op
	// TTL is the time in seconds after which the raw values of the request expire; 0 means never.
	TTL uint64
	// Receipt is the result of ReceiptKey for a request that must be applied only once, or nil.
	Receipt []byte
	Admit   Admit
}

// Result is the result of a request.
type Result struct {
	// Rows has the state of each operation's key after that operation.
	Rows []Row
	// Timestamp is that of the commit, or of the snapshot if nothing was written. It is 0 for raw keys.
	Timestamp uint64
}

// Apply performs a request. For transactions it is serializable over all keys that it names. A request for
// raw keys is atomic only if it names one key; with more keys it cannot have checks or adds.
func (c *Client) Apply(ctx context.Context, r *Request) (Result, error) {
	if err := r.Validate(c.Raw()); err != nil {
		return Result{}, err
	}
	switch {
	case !r.Writes():
		s, err := c.Snapshot(ctx, Level{})
		if err != nil {
			return Result{}, err
		}
		return c.Read(ctx, s, r)
	case c.Raw():
		return c.applyRaw(ctx, r)
	}
	return c.repeat(ctx, r, c.transact)
}

// Read performs a valid request without writes in a snapshot.
func (c *Client) Read(ctx context.Context, s Snapshot, r *Request) (Result, error) {
	before, err := c.getAll(ctx, s, r.reads(), r.Admit)
	if err != nil {
		return Result{}, err
	}
	rows, err := r.evaluate(before)
	return Result{Rows: rows, Timestamp: s.TS}, err
}

// Has reports whether the request has an operation of a kind.
func (r *Request) Has(kind Kind) bool {
	return slices.ContainsFunc(r.Ops, func(op Op) bool { return op.Kind == kind })
}

// Writes reports whether the request can change a key.
func (r *Request) Writes() bool { return r.Has(Put) || r.Has(Delete) || r.Has(Add) }

// Keys returns all keys that the request names, sorted and without repetitions.
func (r *Request) Keys() [][]byte { return r.keys(Get, Add, Put, Delete) }

// reads returns the keys on whose state the request depends.
func (r *Request) reads() [][]byte { return r.keys(Get, Add) }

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
var ErrTooManyOps = Errorf(TooLarge, "the request has more than %d checks and operations: divide it", MaxOps)

// Validate returns an error for a request that can never be applied to raw keys, or to transactions.
func (r *Request) Validate(raw bool) error {
	size, keys := 0, r.Keys()
	for _, c := range r.Checks {
		size += len(c.Key) + len(c.Value)
	}
	for _, op := range r.Ops {
		if size += len(op.Key) + len(op.Value); !raw && op.Kind == Put && len(op.Value) == 0 {
			return Errorf(Invalid, "the value is empty, and transactions have no empty values: delete the key instead")
		}
	}
	for _, key := range keys {
		if err := CheckKey(key); err != nil {
			return err
		}
		if !raw && IsReceipt(key) {
			return Errorf(Invalid, "keys that begin with %q are reserved for the receipts of idempotency keys", ReceiptPrefix)
		}
	}
	switch {
	case len(keys) == 0:
		return Errorf(Invalid, "the request has no operation")
	case len(r.Checks)+len(r.Ops) > MaxOps:
		return ErrTooManyOps
	case size > MaxBytes:
		return Errorf(TooLarge, "the keys and values of the request have %d bytes, and the limit is %d MiB", size, MaxBytes>>20)
	case !raw && r.TTL > 0:
		return Errorf(Unsupported, "keys of transactions never expire: omit the ttl")
	case raw && r.Receipt != nil:
		return Errorf(Unsupported, "raw keys have no transactions, so an Idempotency-Key cannot protect their writes")
	case raw && len(keys) > 1 && (len(r.Checks) > 0 || r.Writes() && (len(r.reads()) > 0 || len(keys) < len(r.Ops))):
		return Errorf(Unsupported, "raw keys have no transactions, so a request that reads and writes can name only one key")
	case r.Receipt != nil && (r.Has(Get) || !r.Writes()):
		return Errorf(Invalid, "a request with an Idempotency-Key must write, and cannot have gets")
	}
	return nil
}

// CheckKey returns an error for a key that no request can name.
func CheckKey(key []byte) error {
	if len(key) > MaxKey {
		return Errorf(TooLarge, "a key has %d bytes, and the limit is %d", len(key), MaxKey)
	}
	if len(key) == 0 {
		return Errorf(Invalid, "a key is empty")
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
	var failed []Failure
	for i, c := range r.Checks {
		if row := state[string(c.Key)]; !c.holds(row) {
			f := Failure{Index: i}
			if row.Value != nil {
				f.Version = &row.Version
			}
			failed = append(failed, f)
		}
	}
	if len(failed) > 0 {
		return nil, r.checkFailed(failed)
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
		case Add:
			sum, err := add(op, row.Value)
			if err != nil {
				return nil, err
			}
			row = Row{Value: strconv.AppendInt(nil, sum, 10), Version: uncommitted}
		}
		row.Key = op.Key
		rows[i], state[string(op.Key)] = row, row
	}
	if size > MaxBytes && len(rows) > 1 {
		return nil, errReadsTooMuch
	}
	return rows, nil
}

func add(op Op, value []byte) (sum int64, err error) {
	var old int64
	if value != nil {
		if old, err = strconv.ParseInt(string(value), 10, 64); err != nil {
			return 0, Errorf(NotInteger, "the value of key %.100q is no decimal integer of 64 bits", op.Key)
		}
	}
	if sum = old + op.By; (sum > old) != (op.By > 0) {
		return 0, Errorf(Overflow, "the value of key %.100q is %d, and adding %d exceeds 64 bits", op.Key, old, op.By)
	}
	return sum, nil
}

func (r *Request) checkFailed(failed []Failure) error {
	const named = 3
	var reasons []string
	for _, f := range failed[:min(len(failed), named)] {
		c, reason := r.Checks[f.Index], "is absent"
		switch {
		case f.Version == nil:
		case c.Condition == HasValue:
			reason = "has another value"
		case c.Condition == Absent:
			reason = "exists"
		default:
			reason = "has version " + *f.Version
		}
		reasons = append(reasons, fmt.Sprintf("key %.100q %s", c.Key, reason))
	}
	if len(failed) > named {
		reasons = append(reasons, fmt.Sprintf("%d more checks fail", len(failed)-named))
	}
	return &Error{Code: CheckFailed, Failed: failed, Text: "nothing was written, because " + strings.Join(reasons, ", and ")}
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
