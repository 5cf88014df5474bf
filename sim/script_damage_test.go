package sim

// damage marks the data of the selected region's replicas on stores as damaged.
func (s *script) damage(w []string) error {
	return s.each(w[0], func(st *store) {
		if v := st.st.View(s.region); v != nil {
			st.st.MarkDamaged(v.Region.Id, v.PeerID, "so says the script")
		}
	})
}

// spoil changes the value of a key on the disk of one store.
func (s *script) spoil(w []string) error {
	return s.each(w[0], func(st *store) {
		if changed := st.changeValue([]byte(w[1])); !changed {
			s.c.violate("store %d has no value with padding at %s", st.id, w[1])
		}
	})
}
