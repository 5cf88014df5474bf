package atomicpb

import (
	"bytes"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
)

// A page is read as by the generated code. Other bytes may be refused, but cause no panic.
func FuzzPage(f *testing.F) {
	f.Add([]byte("key"), make([]byte, 200), uint64(1<<60))
	f.Add([]byte{}, []byte{}, uint64(0))
	f.Add([]byte{tagHeader, 0, 1, 0, 0, 9, 0, 0, 0, tagPair, 4, tagKey, 9}, []byte("v"), uint64(7))
	f.Fuzz(func(t *testing.T, key, value []byte, commitTS uint64) {
		if raw := (&Page{Body: key}); IsPage(key) {
			_, _ = raw.LastKey()
			for rows, ok := raw.Rows(), true; ok; {
				_, _, _, ok = rows.Next()
			}
		}
		p := NewPage()
		defer p.Free()
		p.Add([]byte("first"), nil, 0)
		p.Add(key, value, commitTS)
		rows := p.Rows()
		rows.Next()
		gotKey, gotValue, gotTS, ok := rows.Next()
		require.True(t, ok && bytes.Equal(key, gotKey) && bytes.Equal(value, gotValue) && commitTS == gotTS)
		require.Empty(t, rows)

		p.AddLock(value, &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{Key: value}})
		last, err := p.LastKey()
		require.NoError(t, err)
		require.True(t, bytes.Equal(value, last))
		var resp kvrpcpb.ScanResponse
		require.NoError(t, resp.Unmarshal(p.Body))
		require.Len(t, resp.Pairs, p.Len())
		require.Equal(t, &kvrpcpb.KvPair{Key: gotKey, Value: gotValue, CommitTs: commitTS}, resp.Pairs[1])
	})
}
