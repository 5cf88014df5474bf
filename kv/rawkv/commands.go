package rawkv

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
)

// Command returns the command that performs a request for raw keys, which arrived at the time now. It returns
// nil for any other request. Each kind of request has one line here.
func Command(rules *request.Rules, req request.Request, now time.Time) request.Command {
	r := RulesFor(rules, req.GetContext())
	switch q := req.(type) {
	case *kvrpcpb.RawGetRequest:
		return rawGet{reading{r}, q}
	case *kvrpcpb.RawBatchGetRequest:
		return rawBatchGet{reading{r}, q}
	case *kvrpcpb.RawGetKeyTTLRequest:
		return rawGetKeyTTL{reading{r}, q}
	case *kvrpcpb.RawScanRequest:
		return rawScan{reading{r}, q}
	case *kvrpcpb.RawBatchScanRequest:
		return rawBatchScan{reading{r}, q}
	case *kvrpcpb.RawChecksumRequest:
		return rawChecksum{reading{r}, q}
	case *kvrpcpb.RawPutRequest:
		return rawPut(r, q, now)
	case *kvrpcpb.RawBatchPutRequest:
		return rawBatchPut(r, q, now)
	case *kvrpcpb.RawDeleteRequest:
		return rawDelete(r, q)
	case *kvrpcpb.RawBatchDeleteRequest:
		return rawBatchDelete(r, q)
	case *kvrpcpb.RawDeleteRangeRequest:
		return rawDeleteRange(r, q)
	case *kvrpcpb.RawCASRequest:
		return rawCompareAndSwap{r, q}
	}
	return nil
}

// reading is the part that commands without writes share.
type reading struct{ Rules }
