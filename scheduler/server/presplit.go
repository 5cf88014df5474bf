package server

import (
	"bytes"
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

const (
	// splitPoll is the interval at which a call checks whether the requested regions exist.
	splitPoll = 50 * time.Millisecond
	// splitRetries is the default number of retries for rejected keys.
	splitRetries = 5
)

// SplitRegions splits regions at keys and waits, for some seconds, until there are regions that begin with
// these keys.
func (s *service) SplitRegions(ctx context.Context, req *pdpb.SplitRegionsRequest) (*pdpb.SplitRegionsResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.SplitRegionsResponse{Header: h}, nil
	}
	ids, done, err := t.Split(ctx, req.GetSplitKeys(), req.GetRetryLimit())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return &pdpb.SplitRegionsResponse{
		Header: t.header(), RegionsId: ids,
		FinishedPercentage: api.Percentage(done, len(req.GetSplitKeys())),
	}, nil
}

// SplitAndScatterRegions splits regions at keys and scatters the results.
func (s *service) SplitAndScatterRegions(ctx context.Context,
	req *pdpb.SplitAndScatterRegionsRequest,
) (*pdpb.SplitAndScatterRegionsResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.SplitAndScatterRegionsResponse{Header: h}, nil
	}
	ids, done, err := t.Split(ctx, req.GetSplitKeys(), req.GetRetryLimit())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	scattered, _ := t.scatter(ids, req.GetGroup())
	return &pdpb.SplitAndScatterRegionsResponse{
		Header: t.header(), RegionsId: ids, SplitFinishedPercentage: api.Percentage(done, len(req.GetSplitKeys())),
		ScatterFinishedPercentage: scattered,
	}, nil
}

// Split splits regions at the keys. It returns the regions that begin with these keys at the end, and
// their number. An error means that no region may begin at one of the keys.
func (t *term) Split(ctx context.Context, keys [][]byte, retries uint64) (ids []uint64, done int, err error) {
	t.Read(func(m *machine.Term) { err = m.Schedule.CheckBoundaries(keys) })
	if err != nil {
		return nil, 0, err
	}
	if retries == 0 {
		retries = splitRetries
	}
	ctx, cancel := context.WithTimeout(ctx, api.SplitWait)
	defer cancel()
	for ask := true; ; {
		if ask {
			refused := 0
			_, _ = t.sequencer.propose(func(at machine.Now) (_ *machine.Save, err error) { // rejected keys are tried again
				if refused, err = t.machine.Schedule.Split(keys, at.Now); err != nil {
					t.log.Info("not all regions can be split now", zap.Int("keys", refused), zap.Error(err))
				}
				return nil, nil
			})
			retries--
			ask = refused > 0 && retries > 0
		}
		ids, done = t.beginning(keys)
		if done == len(keys) {
			return ids, done, nil
		}
		select {
		case <-ctx.Done():
			return ids, done, nil
		case <-t.leadership.Lost():
			return ids, done, nil
		case <-time.After(splitPoll):
		}
	}
}

// beginning returns the regions that begin with one of the keys, and the number of these keys.
func (t *term) beginning(keys [][]byte) (ids []uint64, n int) {
	t.sequencer.mu.RLock()
	defer t.sequencer.mu.RUnlock()
	for _, key := range keys {
		if r := t.machine.Cluster.RegionOf(key); r != nil && bytes.Equal(r.Meta.StartKey, key) {
			ids, n = append(ids, r.ID()), n+1
		}
	}
	return ids, n
}
