package lease

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/receipt"
)

// These rows lie below the prefix, in each keyspace. NAME is the digest of a user's key, which may itself be
// as long as stores allow. Numbers are hexadecimal, and times are timestamps.
//
//	id/ID               a lease (leaseValue)
//	count/ID            at least the number of its keys
//	key/NAME            the binding of a key (bindingValue, and then the key)
//	of/ID/NAME          the entry of a key that is bound to a lease
//	expiring/TIME/NAME  the entry of a key that is bound to a deadline
//	living/TIME/ID      the entry of a lease, at the sweeper's next visit
//	ended/TIME/ID       the entry of an ended lease whose keys remain to be deleted
//
// Each value begins with a stamp, which is the start timestamp of its transaction; an entry has nothing else.
// Fields are big endian. TiKV's clients can write anything here, so a malformed row counts as absent.
const (
	prefix        = receipt.LeasePrefix
	bindingPrefix = prefix + "key/"
	stampSize     = 8
	digits        = 16
)

// Index is a list of entries in the order of time. Each has its own sweeper, so that a lock never waits
// behind many expiring keys.
type Index string

// The indexes.
const (
	Living   Index = "living"
	Ended    Index = "ended"
	Expiring Index = "expiring"
)

func (x Index) entry(at uint64, name string) []byte {
	return []byte(prefix + string(x) + "/" + hex64(at) + "/" + name)
}

// timeOf returns the time of an entry; 0 if it is malformed.
func (x Index) timeOf(entry []byte) uint64 {
	text, _, _ := bytes.Cut(bytes.TrimPrefix(entry, []byte(prefix+string(x)+"/")), []byte("/"))
	at, err := strconv.ParseUint(string(text), 16, 64)
	if err != nil {
		return 0
	}
	return at
}

// Everything returns the range of all rows of this package.
func Everything() keyrange.Range { return keyrange.Prefix([]byte(prefix)) }

// Rows returns the range that has one row for each lease.
func Rows() keyrange.Range { return keyrange.Prefix([]byte(prefix + "id/")) }

// RowKey returns the key that the renewals of a lease write.
func RowKey(id ID) []byte { return []byte(prefix + "id/" + id.String()) }

func rowKeys(ids []ID) [][]byte {
	keys := make([][]byte, len(ids))
	for i, id := range ids {
		keys[i] = RowKey(id)
	}
	return keys
}

// CountKey returns the key that the puts with a lease write. If they wrote the lease's own row, a stream of
// puts could keep the renewals and the sweeper from ever committing.
func CountKey(id ID) []byte { return []byte(prefix + "count/" + id.String()) }

func bindingKey(name string) []byte { return []byte(bindingPrefix + name) }

func memberKey(id ID, name string) []byte { return []byte(prefix + "of/" + id.String() + "/" + name) }

// nameIn returns the last part of a row's key.
func nameIn(key []byte) string { return string(key[bytes.LastIndexByte(key, '/')+1:]) }

// idIn returns the ID at the end of a row's key; 0 if there is none.
func idIn(key []byte) ID {
	id, _ := ParseID(nameIn(key))
	return id
}

func hex64(n uint64) string { return hex.EncodeToString(binary.BigEndian.AppendUint64(nil, n)) }

const digestSize = 16

// Digest returns a hash of a key or a value.
func Digest(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:digestSize]
}

func nameOf(key []byte) string { return hex.EncodeToString(Digest(key)) }

type leaseValue struct {
	TTL time.Duration
	// Deadline is the earliest time at which the lease may expire, or the time at which it has ended.
	Deadline uint64
	// Graces counts the outages that have moved the deadline since the last renewal.
	Graces uint8
	Ended  bool
}

type lease struct {
	leaseValue
	id       ID
	restored bool
}

// parseLease returns nil unless the row is a lease.
func (t *Txn) parseLease(row Row) *lease {
	l := &lease{id: idIn(row.Key), restored: t.restored(row)}
	if _, ok := decode(row.Value, &l.leaseValue); !ok || l.id == 0 || CheckTTL(l.TTL) != nil {
		return nil
	}
	if l.restored && !l.Ended { // its holder may have renewed it after the backup, and relies on the whole TTL
		l.Deadline = max(l.Deadline, t.mark.Restored+timestamp.Span(l.TTL))
	}
	return l
}

// bindingValue has either a lease or a deadline.
type bindingValue struct {
	Lease    ID
	Deadline uint64
	// Value is the digest of the value that was written with the binding.
	Value [digestSize]byte
}

type binding struct {
	bindingValue
	key []byte
	row Row
}

// parseBinding returns nil unless the row is a binding.
func parseBinding(row Row) *binding {
	b, ok := &binding{row: row}, false
	if b.key, ok = decode(row.Value, &b.bindingValue); !ok || len(b.key) == 0 || nameOf(b.key) != nameIn(row.Key) {
		return nil
	}
	return b
}

// entry returns the key of the entry by which a sweeper finds the binding.
func (b *binding) entry() []byte {
	if b.Lease != 0 {
		return memberKey(b.Lease, nameOf(b.key))
	}
	return Expiring.entry(b.Deadline, nameOf(b.key))
}

func encode(fields any) []byte {
	value, _ := binary.Append(nil, binary.BigEndian, fields) // all fields have a fixed size
	return value
}

// decode reads the fields that follow the stamp of a value, and returns the remaining bytes.
func decode(value []byte, fields any) (rest []byte, ok bool) {
	if len(value) < stampSize {
		return nil, false
	}
	n, err := binary.Decode(value[stampSize:], binary.BigEndian, fields)
	return value[stampSize+n:], err == nil
}
