package node

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/kv/engine"
)

func TestThePartOfARangeInARegion(t *testing.T) {
	span := func(s string) engine.Range { // "b-d", where - alone is everything
		var r engine.Range
		if s[0] != '-' {
			r.Start = []byte(s[:1])
		}
		if end := s[len(s)-1]; end != '-' {
			r.End = []byte{end}
		}
		return r
	}
	for _, c := range []struct{ region, in, want string }{
		{"-", "b-d", "b-d"},
		{"b-d", "-", "b-d"},
		{"b-e", "c-d", "c-d"},
		{"b-e", "a-c", "b-c"},
		{"b-e", "c-g", "c-e"},
		{"b-", "a-c", "b-c"},
		{"-b", "a-", "a-b"},
		{"-b", "b-c", ""},
		{"b-c", "a-b", ""},
		{"b-", "c-c", ""},
	} {
		r := span(c.region)
		got := datakind.Overlap(&metapb.Region{StartKey: r.Start, EndKey: r.End}, span(c.in))
		if c.want == "" {
			require.Nil(t, got, "%+v", c)
			continue
		}
		require.Equal(t, span(c.want), *got, "%+v", c)
	}
}
