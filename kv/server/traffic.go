package server

import "github.com/shoal-kv/shoal/kv/storage/traffic"

// sampledStorage is a storage that samples its traffic.
type sampledStorage interface {
	Traffic() *traffic.Recorder
}

// sampleCommits records which keys the task set's transactions use together. The storage samples all other
// traffic, but it sees only the common batch of the task set.
func (r *taskRun) sampleCommits() {
	sampled, ok := r.server.storage.(sampledStorage)
	if !ok {
		return
	}
	recorder := sampled.Traffic()
	r.EachTransaction(func(keys [][]byte) {
		if recorder.Chosen() {
			recorder.AddCommit(r.Target.RegionID, keys)
		}
	})
}
