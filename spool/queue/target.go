package queue

// Target has the IDs of the cluster and the keyspace for which rows are accepted. It is zero until the spool
// has connected, and in the queues of earlier releases.
type Target struct {
	Cluster  uint64 `json:"cluster"`
	Keyspace uint32 `json:"keyspace"`
}

// Target returns the target of the waiting rows.
func (q *Queue) Target() Target {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state.Target
}

// SetTarget records the target of all further rows. The waiting rows get it too, unless orphan is set.
func (q *Queue) SetTarget(t Target, orphan bool) error {
	q.noting.Lock()
	defer q.noting.Unlock()
	n := note{Target: &t}
	if orphan {
		q.mu.Lock()
		n.Orphaned = q.last
		q.mu.Unlock()
	}
	return q.write(n)
}

// Orphaned reports whether a row was accepted for a keyspace that no longer exists.
func (q *Queue) Orphaned(id uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return id <= q.state.Orphaned
}
