package server

// sampleCommits records which keys the group's transactions use together. The storage samples all other
// traffic, but it sees only the common batch of the group.
func (r *groupRun) sampleCommits() {
	recorder := r.server.deps.Traffic
	for _, t := range r.Tasks {
		if t.Uses.Prewrite.StartTS != 0 && recorder.Chosen() {
			recorder.AddCommit(r.Target.RegionID, t.Uses.Keys)
		}
	}
}
