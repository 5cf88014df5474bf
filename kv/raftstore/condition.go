package raftstore

import (
	"context"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// SchedulerAnswered records that the leading scheduler has just answered a request of this store. If the
// scheduler stops answering, the store transfers its leaderships (machine/op_step_down.go).
func (s *Store) SchedulerAnswered() { s.contact.Store(int64(s.opts.Clock())) }

// Lagging returns the regions whose replicas on this store are not known to have caught up since its start.
// Each call makes such replicas request a read index; a replica has caught up once it has applied that index
// (machine/op_catch_up.go).
func (s *Store) Lagging(ctx context.Context) (regions []uint64, err error) {
	found := make(chan []uint64, len(s.machines))
	s.all(machine.FindLagging{Tell: func(some []uint64) { found <- some }})
	for range s.machines {
		select {
		case some := <-found:
			regions = append(regions, some...)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return regions, nil
}
