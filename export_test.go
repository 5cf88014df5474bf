package shoal

import "context"

// InLineFor returns the number of goroutines that hold a lock or wait for it.
func (db *DB) InLineFor(key []byte) int { return db.locks.Len(string(key)) }

// InLineFor returns the number of goroutines that have the lease's turn at a key or wait for it.
func (l *Lease) InLineFor(key []byte) int { return l.locks.Len(string(key)) }

// TakeTurn does what a goroutine does whose Lock is on its way to the store.
func (l *Lease) TakeTurn(ctx context.Context, key []byte) (release func()) {
	return l.locks.Take(ctx, string(key)).Leave
}

// Doubts reports whether the next Lock passes the line of the DB.
func (l *Lease) Doubts(key []byte) bool { return (&Lock{lease: l, key: key}).isDoubtful() }

// LimitWatches sets the memory of the DB's watches, in bytes.
func (db *DB) LimitWatches(memory int) { db.watchMemory = memory }
