package commands

import (
	"fmt"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A transaction that deletes a key adds a record, even if the key is absent, and only gc removes that record.
// So deletes could grow a full keyspace as fast as a store writes. They must not be refused, because they are
// the team's way out, and admission cannot know which keys exist. So they have a rate. Raw deletes add
// nothing, and have none.
//
// The receipt of a delete passes at the same rate. It passes also without a delete, which may be in another
// region's prewrite.
const (
	// secondsPerQuota is the time in which deletes may add the size of the quota. That is a tenth of the quota
	// within the default life-time of gc.
	secondsPerQuota = 6000
	// leastDeleteRate lets a team with a small quota delete several hundred keys a second. It is in bytes.
	leastDeleteRate = 32 << 10
	// recordOverhead is about what a record adds to the size of its key.
	recordOverhead = 32
)

// deletesBucket returns the bucket for the deletes of a keyspace; nil unless it is full. old may be nil.
func (r *Restrictions) deletesBucket(k registration.Keyspace, old *Bucket) *Bucket {
	rate := max(k.Limits.Space/secondsPerQuota, leastDeleteRate)
	switch {
	case !k.Full:
		return nil
	case old != nil && old.rate == rate:
		return old
	}
	return &Bucket{rate: rate, now: r.Now, limit: LimitSpace, busy: &region.ServerIsBusyError{
		Code: errcode.Throttled,
		Reason: fmt.Sprintf("keyspace %q is above its limit of %d bytes of deletes a second, which holds while it has no "+
			"space (--%s of `shoal ctl keyspace limit`)", k.Name, rate, LimitSpace),
	}}
}

func sizeOfRecords(keys [][]byte) (size int) {
	for _, key := range keys {
		size += len(key) + recordOverhead
	}
	return size
}
