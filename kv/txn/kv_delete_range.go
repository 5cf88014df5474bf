package txn

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// kvDeleteRange deletes all versions and locks of [start_key, end_key), which must lie in one region. It
// leaves no records, so it is only for ranges that no transaction uses any more. With notify_only it deletes
// nothing.
//
// It takes a latch, so that every shell reports the end of its write to the executor, whose cache it empties.
func kvDeleteRange(req *kvrpcpb.DeleteRangeRequest) request.Command {
	empty, err := request.CheckRange(req.StartKey, req.EndKey)
	var all []storage.Modify
	if !empty && !req.NotifyOnly {
		for _, cf := range engine.DataCFs {
			all = append(all, storage.Modify{
				Op: storage.DeleteRange, CF: cf, Key: encodeBound(req.StartKey), Value: encodeBound(req.EndKey),
			})
		}
	}
	return &request.BlindWrite{
		Uses: request.OneRange(req.StartKey, req.EndKey, false), Batch: all, Invalid: err, ForCAS: true,
		Respond: func(f request.Failure) request.Response {
			return &kvrpcpb.DeleteRangeResponse{RegionError: f.Region, Error: f.Text}
		},
	}
}
