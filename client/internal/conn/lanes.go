package conn

import "time"

// One goroutine at each end reads a connection, one writes it, and one in the store executes its short
// commands. So one connection keeps about two cores busy at each end. A client has one for each two cores
// that both it and the store have, and calls each of them a lane. More lanes than that would only make the
// batches smaller.
//
// A further lane opens when requests overlap, and no request waits for it. So a lone caller has one
// connection, and a store that refuses more connections is still reached.

// maxLanes limits the connections of many clients on large machines. A store has a descriptor and buffers for
// each.
const maxLanes = 8

// lanePause is reconnectPause for a further lane. No request waits for such a lane, and a store that has too
// many connections would refuse each attempt.
const lanePause = 10 * time.Second

// pause returns the least time between two attempts to connect.
func (s *store) pause() time.Duration {
	if s.further {
		return lanePause
	}
	return reconnectPause
}

// addLanes gives a store its further lanes, once it has answered on the first one.
func (s *store) addLanes(cores int) {
	if s.further || s.lanes.Load() != nil {
		return
	}
	var lanes []*store
	for range min(cores/2, maxLanes) - 1 {
		lanes = append(lanes, &store{id: s.id, further: true})
	}
	s.lanes.Store(&lanes)
}

// lane returns the stream for an exchange with a random choice. first is the store's working first stream.
func (c *Conn) lane(s *store, first *stream, choice int) *stream {
	lanes := s.lanes.Load()
	if lanes == nil || len(*lanes) == 0 {
		return first
	}
	i := choice % (len(*lanes) + 1)
	if i == 0 || first.isIdle() {
		return first
	}
	lane := (*lanes)[i-1]
	if st := lane.working(); st != nil {
		return st
	}
	c.reconnect(lane)
	return first
}

func (st *stream) isIdle() bool { return st.waiting.Load() == 0 }
