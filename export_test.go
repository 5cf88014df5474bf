package shoal

// InLineFor returns the number of goroutines that hold a lock or wait for it.
func (db *DB) InLineFor(key []byte) int {
	db.locks.mu.Lock()
	defer db.locks.mu.Unlock()
	if l := db.locks.byKey[string(key)]; l != nil {
		return l.members
	}
	return 0
}
