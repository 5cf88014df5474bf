package sim

import (
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/sim/world"
)

// While a process is suspended for long, a copy of its disk may become the accepted store, and the process
// does not know this when it continues. Other stores must ignore its messages, and it must end after its
// first report to the schedulers.

// replaced reports whether another process is now the accepted store with this ID. The checker ignores
// everything that a replaced process does.
func (s *store) replaced() bool { return s.id != 0 && s.c.storeWith(s.id) != s }

// retire ends a replaced process permanently.
func (s *store) retire(reason error) {
	s.c.w.Trace.Tell(world.Fault, s.p, nil, "stops: "+reason.Error())
	s.rivalry = out
	s.kill()
}

// knownStarts has the starts of other stores that a store knows since its own start: those in the transport,
// and a separate record to check the transport.
type knownStarts struct {
	newest transport.Newest
	starts map[uint64]uint64
}

// admits reports whether the store accepts messages from this start of another store.
func (s *store) admits(from, start uint64) bool {
	if !s.knownStarts.newest.Admits(from, start) {
		return false
	}
	if start != 0 && start < s.knownStarts.starts[from] {
		s.c.violate("store %d hears a process whose place as store %d another one has taken (S19)", s.id, from)
	}
	s.knownStarts.starts[from] = max(start, s.knownStarts.starts[from])
	return true
}
