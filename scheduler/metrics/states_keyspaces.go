package metrics

// showKeyspaces reports the usage of each keyspace, and its quota if it has one.
func (t leader) showKeyspaces(show show) {
	for _, k := range t.Keyspaces(nil) {
		if !k.Usage.Partial { // else each election would look like a loss of data
			show("shoal_keyspace_size_bytes", float64(k.Usage.Size), k.Name)
			show("shoal_keyspace_keys", float64(k.Usage.Keys), k.Name)
			show("shoal_keyspace_regions", float64(k.Usage.Regions), k.Name)
		}
		if k.Limits.Space > 0 {
			show("shoal_keyspace_quota_bytes", float64(k.Limits.Space), k.Name)
			show("shoal_keyspace_full", truth(k.Full), k.Name)
		}
	}
}
