package apply

import (
	"math"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file applies a write. op_write.go in package machine describes the whole operation.

// applyWrite adds a client's writes to the batch. S10: the region must still have the range for which they
// were proposed; otherwise another region may own the keys.
func (a *applier) applyWrite(c *entry.Part, batch engine.Batch) error {
	if err := a.checkKeys(c.Body); err != nil {
		return err
	}
	var collected gap.List
	err := entry.DecodeOps(c.Body, func(op entry.Op, cf engine.CF, key, value []byte) error {
		switch op {
		case entry.Put:
			batch.Put(cf, key, value)
			a.results.Bytes += uint64(len(key) + len(value))
			a.results.Keys++
		case entry.Delete:
			if index, ts, ok := gap.DecodeStamp(value); ok && cf == engine.Write {
				a.setGaps(batch, a.gaps.Stamp(index, ts))
				break
			}
			if cf == engine.Write && string(value) == gap.OfDeletion {
				collected = append(collected, removedDeletion(key))
			}
			batch.Delete(cf, key)
			a.results.Deletes++
		case entry.DeleteRange:
			end := value
			if len(end) == 0 {
				end = endOf(a.region)
			}
			batch.DeleteRange(cf, key, end)
			a.results.Deletes += math.MaxUint32
			if cf == engine.Write {
				a.addGap(batch, gap.DeleteRange, key, end, a.applied.Index+1)
			}
		default:
			panic(errors.Errorf("region %d peer %d: op %d is not allowed in a plain write", a.region.Id, a.peerID, op))
		}
		return nil
	})
	if len(collected) > 0 {
		a.setGaps(batch, a.gaps.Add(collected...))
	}
	return err
}

// checkKeys rejects a part if one of its keys is outside of the region.
func (a *applier) checkKeys(body []byte) error {
	if len(a.region.StartKey) == 0 && len(a.region.EndKey) == 0 {
		return nil
	}
	return entry.DecodeOps(body, func(op entry.Op, _ engine.CF, key, value []byte) error {
		inside := region.Contains(a.region, key)
		if op == entry.DeleteRange && len(value) > 0 {
			inside = region.ContainsRange(a.region, key, value)
		}
		if !inside {
			return &region.KeyNotInRegionError{Key: key, Region: a.region}
		}
		return nil
	})
}
