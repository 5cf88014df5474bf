package server

import "github.com/shoal-kv/shoal/kv/storage/traffic"

// sampledStorage is a storage that samples its traffic.
type sampledStorage interface {
	Traffic() *traffic.Recorder
}

// sampleCommits records which keys the group's transactions use together. The storage samples all other
// traffic, but it sees only the common batch of the group.
func (r *groupRun) sampleCommits() {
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
