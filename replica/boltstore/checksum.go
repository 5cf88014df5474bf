package boltstore

import (
	"hash/crc32"

	"go.etcd.io/bbolt"
)

// bbolt has no checksums beyond its meta pages. The host's checksums cover what a store returns, but not what
// it has lost: with one damaged key, a log has no state or ends early. So the file has one checksum of its
// whole content. It is a sum over the pairs, which a transaction adjusts for the pairs that it changes.
//
// It is stored in the sequence of logsBucket, which is in a page that every transaction writes anyway. The
// upper half is the number of that transaction. Releases up to 0.6.0 ignore the sequence, so a checksum of an
// earlier transaction means that such a release has written since, and Open computes a new one.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumOf returns the checksum of a pair in the bucket with this name.
func sumOf(name, k, v []byte) uint32 {
	sum := uint32(len(k))
	for _, b := range [][]byte{name, k, v} {
		sum = crc32.Update(sum, castagnoli, b)
	}
	return sum
}

// storedSum returns the file's checksum, and reports whether this transaction has written it.
func storedSum(tx *bbolt.Tx, transaction int) (sum uint32, current bool) {
	sequence := tx.Bucket(logsBucket).Sequence()
	return uint32(sequence), uint32(sequence>>32) == uint32(transaction)
}

func storeSum(tx *bbolt.Tx, sum uint32) error {
	return tx.Bucket(logsBucket).SetSequence(uint64(tx.ID())<<32 | uint64(sum))
}

// computeSum reads the whole file.
func computeSum(tx *bbolt.Tx) (sum uint32, err error) {
	logs := tx.Bucket(logsBucket)
	err = logs.ForEach(func(name, _ []byte) error {
		b := logs.Bucket(name)
		if b == nil || len(name) != numberSize {
			return damaged("%x is no log", name)
		}
		sum += bucket{Bucket: b, name: name}.total()
		return nil
	})
	return sum + stable(tx, nil).total(), err
}

// bucket adjusts the file's checksum for its changes.
type bucket struct {
	*bbolt.Bucket
	name []byte
	// sum is nil in a transaction that only reads.
	sum *uint32
}

func stable(tx *bbolt.Tx, sum *uint32) bucket {
	return bucket{tx.Bucket(stableBucket), stableBucket, sum}
}

// total returns the bucket's part of the checksum. It is 0 for a new bucket.
func (b bucket) total() uint32 {
	sum, c := b.sequenceSum(), b.Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		sum += sumOf(b.name, k, v)
	}
	return sum
}

func (b bucket) sequenceSum() uint32 {
	if b.Sequence() == 0 {
		return 0
	}
	return sumOf(b.name, nil, key(b.Sequence()))
}

// subtract removes the present pair with this key from the checksum.
func (b bucket) subtract(k []byte) {
	if found, v := b.Cursor().Seek(k); found != nil && string(found) == string(k) {
		*b.sum -= sumOf(b.name, k, v)
	}
}

func (b bucket) Put(k, v []byte) error {
	b.subtract(k)
	*b.sum += sumOf(b.name, k, v)
	return b.Bucket.Put(k, v)
}

func (b bucket) Delete(k []byte) error {
	b.subtract(k)
	return b.Bucket.Delete(k)
}

func (b bucket) SetSequence(n uint64) error {
	*b.sum -= b.sequenceSum()
	err := b.Bucket.SetSequence(n)
	*b.sum += b.sequenceSum()
	return err
}
