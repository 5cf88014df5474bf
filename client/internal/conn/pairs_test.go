package conn

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
)

func encodedScan(t testing.TB, resp *kvrpcpb.ScanResponse) []byte {
	body, err := resp.Marshal()
	require.NoError(t, err)
	return body
}

// The answer to a scan is decoded as by the generated code, and does not refer to its message.
func FuzzScanResponse(f *testing.F) {
	plain := []*kvrpcpb.KvPair{
		{Key: []byte("a"), Value: make([]byte, 200), CommitTs: 1 << 60}, {Key: []byte("b")}, {Value: []byte("c")}, {},
	}
	locked := &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{Key: []byte("d")}}
	for _, resp := range []*kvrpcpb.ScanResponse{
		{},
		{Pairs: plain},
		{Pairs: plain[:1]},
		{Pairs: plain, Error: locked},
		{RegionError: &errorpb.Error{}},
		{Pairs: append(slices.Clip(plain), &kvrpcpb.KvPair{Error: locked, Key: []byte("d")})},
	} {
		body := encodedScan(f, resp)
		f.Add(body)
		f.Add(body[:max(0, len(body)-1)])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var want, got kvrpcpb.ScanResponse
		message := bytes.Clone(body)
		require.Equal(t, want.Unmarshal(body), decodeResponse(&got, message))
		clear(message)
		for _, p := range got.Pairs {
			_, _ = append(p.Key, '!'), append(p.Value, '!')
		}
		require.Equal(t, want, got)
	})
}

func TestAShortScanNeedsFewAllocations(t *testing.T) {
	row := &kvrpcpb.KvPair{Key: []byte("key"), Value: make([]byte, 128), CommitTs: 7}
	body := encodedScan(t, &kvrpcpb.ScanResponse{Pairs: slices.Repeat([]*kvrpcpb.KvPair{row}, 10)})
	var resp kvrpcpb.ScanResponse
	require.EqualValues(t, 4, testing.AllocsPerRun(10, func() { _ = decodeResponse(&resp, body) }))
	require.Len(t, resp.Pairs, 10)
}
