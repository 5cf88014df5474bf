package cluster

import (
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
)

// An administrator may copy a data directory and start both copies. Two processes with the same store id
// would each vote and acknowledge writes that the other one does not have. Therefore only one start at a time
// holds an id, and a store that serves keeps it.
//
//	number    Each start adds a number to its directory before it registers. A directory without the number
//	          that registered last is a copy from before that start, and can never start again.
//	progress  If a directory has the number, but its progress is below the last reported one, it is a copy from
//	          during that start: it lacks votes and entries that the store has promised.
//	holder    The process of the last start may still run if its directory was copied. The new process looks
//	          for it at its address. If it serves there, it keeps the id. If it is not there, it has lost the
//	          id. If the address cannot be reached, it has lost the id once the scheduler has not heard from it
//	          for DisconnectedAfter.
//
// The same rules apply to an address that another store has registered. The records of the first release have
// no numbers.

// holder returns the registered store.
func (s *Store) holder() registration.Holder {
	return registration.Holder{ID: s.Meta.Id, Address: s.Meta.Address, Start: s.Self.Start()}
}

// hasLeftAddress reports whether the registered store no longer serves at its address. The starting process
// has looked there. Either it found the store gone, or it could not reach it and the scheduler has not heard
// from it either.
func (s *Store) hasLeftAddress(newcomer *registration.Store, now time.Time) bool {
	h := s.holder()
	return slices.Contains(newcomer.Gone, h) || slices.Contains(newcomer.Unreachable, h) &&
		s.Silence(now) > DisconnectedAfter
}

// checkStart returns the reason why a directory may not start as its store, at time now.
func (p *Cluster) checkStart(meta *metapb.Store, self *registration.Store, now time.Time) error {
	old := p.stores[meta.Id]
	if old == nil || self.Start() == 0 || self.Start() == old.Self.Start() {
		return nil
	}
	advice := registration.OlderCopyAdvice(meta.Id)
	switch last := old.Self.Start(); {
	case !self.Knows(last):
		return errors.Errorf("this data directory is an older copy of store %d's, from before the store's last start at %s. "+
			"If it was to become one store more, start with a new, empty storage.data-dir. %s", meta.Id, old.Meta.Address,
			advice)
	case self.Progress < old.Self.Progress:
		return errors.Errorf("this data directory is an older copy of store %d's, without writes that the store has acknowledged since: it was marked %d times, "+
			"and the store's %d times. %s", meta.Id, self.Progress, old.Self.Progress, advice)
	case old.hasLeftAddress(self, now):
		return nil
	}
	return &registration.HeldError{
		Holder: old.holder(),
		Cause:  errors.Errorf("store %d was started before, at %s, and may still run there", meta.Id, old.Meta.Address),
	}
}

// ReplacedError means that a later start of the store has registered: the reporting process must not serve.
type ReplacedError struct{ Holder registration.Holder }

// Error names the later start.
func (e *ReplacedError) Error() string {
	return e.Holder.String() + " was started later than this process, which must stop"
}

// CheckBoot returns an error if the store has been started again since the reporting process.
func (s *Store) CheckBoot(self *registration.Store) error {
	if last := s.Self.Start(); self.Start() != 0 && !self.Knows(last) {
		return &ReplacedError{s.holder()}
	}
	return nil
}
