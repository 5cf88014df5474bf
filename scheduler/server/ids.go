package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/scheduler/machine"
)

// AllocID allocates count consecutive ids, or one if count is 0, and returns the last one. No other call ever
// returns one of them.
func (s *service) AllocID(_ context.Context, req *pdpb.AllocIDRequest) (*pdpb.AllocIDResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	res := &pdpb.AllocIDResponse{Header: t.header(), Count: req.GetCount()}
	count := uint64(max(1, req.GetCount()))
	err = t.sequencer.allocate(func(machine.Now) (save *machine.Save, err error) {
		first, save, err := t.machine.AllocIDs(count)
		res.Id = first + count - 1
		return save, err
	})
	if err != nil {
		header, err := t.refused(err)
		return &pdpb.AllocIDResponse{Header: header}, err
	}
	return res, nil
}
