package feed

// Stats are figures for metrics.
type Stats struct {
	// Regions is the number of regions with feeds, Pages the number of pages that are being read, and Starting
	// the number of feeds that wait for their first rows.
	Regions, Pages, Starting int
	// Bytes is the size of all queues.
	Bytes int
	// Late counts the changes at or below a timestamp that was sent as resolved, and Missing those whose values
	// were destroyed.
	Late, Missing uint64
	// Resolved is the least timestamp up to which a feed has sent everything, or 0.
	Resolved uint64
}

// Stats returns the present figures.
func (m *Machine) Stats() Stats {
	s := m.stats
	s.Regions, s.Pages, s.Starting = len(m.regions), m.pages, m.starting
	for _, in := range m.order {
		for _, r := range in.feeds {
			if ts := r.reached(); ts > 0 && (s.Resolved == 0 || ts < s.Resolved) {
				s.Resolved = ts
			}
		}
	}
	return s
}

// StreamStats describes one stream.
type StreamStats struct {
	ID uint64
	// Feeds is the number of feeds, Starting the number of those that have not sent all existing changes, and
	// Bytes the size of the queue.
	Feeds, Starting, Bytes int
	// Reached is the least timestamp up to which a feed has sent everything, and Slowest that feed's region.
	// Both are 0 if no feed has such a timestamp, as while the feeds of raw keys start.
	Reached, Slowest uint64
}

// Streams describes all streams with feeds, in no order.
func (m *Machine) Streams() []StreamStats {
	at := make(map[*stream]*StreamStats, len(m.streams))
	for _, in := range m.order {
		for _, r := range in.feeds {
			s := at[r.to]
			if s == nil {
				s = &StreamStats{ID: r.to.id, Bytes: r.to.bytes}
				at[r.to] = s
			}
			s.add(r)
		}
	}
	list := make([]StreamStats, 0, len(at))
	for _, s := range at { // order-free: the caller sorts them
		list = append(list, *s)
	}
	return list
}

// reached returns the timestamp up to which a feed has sent everything, or 0.
func (r *registration) reached() uint64 {
	if !r.started {
		return r.Checkpoint
	}
	return max(r.Checkpoint, r.resolved)
}

func (s *StreamStats) add(r *registration) {
	reached := r.reached()
	if s.Feeds++; !r.started {
		s.Starting++
	}
	if reached > 0 && (s.Reached == 0 || reached < s.Reached) {
		s.Reached, s.Slowest = reached, r.RegionID
	}
}
