package atomicpb

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// What decodes has the same meaning after it is encoded again.
func FuzzRequest(f *testing.F) {
	sample := Request{
		Start: 9, ReadAt: 8, Keys: [][]byte{[]byte("r")}, Ranges: []keyrange.Range{{Start: []byte("a"), End: []byte("b")}},
		Writes: []Write{{Op: Add, Key: []byte("k"), Value: []byte{}, By: -3, Read: true}},
	}
	var decoded Request
	require.NoError(f, decoded.Decode(sample.Encode()))
	require.Equal(f, sample, decoded)
	f.Add(sample.Encode())
	f.Add((&Response{CommitTS: 7, TwoPhases: true}).Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = new(Response).Decode(data)
		var first, second Request
		if first.Decode(data) == nil {
			require.NoError(t, second.Decode(first.Encode()))
			require.Equal(t, first.Encode(), second.Encode())
		}
	})
}
