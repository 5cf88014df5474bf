package txn

import (
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

func TestTheHistoryOfAKeyHasALimit(t *testing.T) {
	d := newKVData(t)
	for i := range uint64(5) {
		d.given(write(10*i+10, 10*i+15, "k", strings.Repeat("v", 1000)))
	}
	for limit, want := range map[uint32]int{0: 5, 2: 2, 5: 5, 6: 5} {
		req := &kvrpcpb.MvccGetByKeyRequest{Key: b("k"), Context: &kvrpcpb.Context{TxnSource: atomicpb.WithRecordLimit(limit)}}
		info := d.do(req).(*kvrpcpb.MvccGetByKeyResponse).Info
		require.Len(t, info.Writes, want)
		require.Len(t, info.Values, want)
		require.EqualValues(t, 55, info.Writes[0].CommitTs)
	}
}
