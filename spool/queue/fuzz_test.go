package queue

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/files/records"
)

// FuzzSegment reads any bytes as a segment. What decodes encodes to a record with the same content.
func FuzzSegment(f *testing.F) {
	r := record{first: 7, accepted: 9, tried: Attempt{Start: 1, Primary: []byte("k")}, rows: []Pair{{[]byte("k"), []byte("v")}}}
	whole := records.AppendFrame(nil, r.encode)
	f.Add(whole)
	f.Add(append(bytes.Clone(whole), whole[:len(whole)-1]...))
	f.Add(records.AppendFrame(nil, func(b []byte) []byte { return append(b, `{"state":{"finished":[[1,2]]}}`...) }))
	f.Fuzz(func(t *testing.T, in []byte) {
		found, err := new(Queue).rowFrames(1).Next(bytes.NewReader(in), 0, int64(len(in)))
		require.NoError(t, err)
		content := in // also without a frame around it
		if found.Record != nil {
			content = records.Payload(found.Record)
		}
		if r, err := decodeRecord(content); err == nil {
			again, err := decodeRecord(r.encode(nil))
			require.NoError(t, err)
			require.Equal(t, r, again)
		}
		if n, err := decodeNote(content); err == nil {
			var s state
			s.apply(n, 10)
		}
	})
}
