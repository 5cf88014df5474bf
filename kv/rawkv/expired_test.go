package rawkv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

func TestAScanReportsManyExpiredValues(t *testing.T) {
	many := strings.Repeat("x", leastExpired)
	secondToLastButOne := []engine.Range{{Start: b("k001"), End: fmt.Appendf(nil, "k%03d\x00", leastExpired)}}
	for name, c := range map[string]struct {
		values string // x has expired
		want   []engine.Range
	}{
		"many":                 {"." + many + ".", secondToLastButOne},
		"too few":              {many[1:], nil},
		"fewer than live ones": {many + strings.Repeat(".", leastExpired+1), nil},
	} {
		var pairs []string
		for i, state := range c.values {
			expiry := uint64(0)
			if state == 'x' {
				expiry = 10
			}
			pairs = append(pairs, fmt.Sprintf("k%03d", i), until(expiry, "v"))
		}
		for _, req := range []*kvrpcpb.RawScanRequest{
			{StartKey: b("c"), Limit: 1000},
			{StartKey: b("x"), Limit: 1000, Reverse: true, KeyOnly: true},
		} {
			var reported []engine.Range
			rules := *withTTL
			rules.OnExpired = func(_ *metapb.Region, _ engine.CF, r engine.Range) { reported = append(reported, r) }
			_, err := Command(&rules, req, at(10)).Execute(t.Context(), snapshotOf(t, pairs...), at(10))
			require.NoError(t, err)
			require.Equal(t, c.want, reported, "%s, reverse %t", name, req.Reverse)
		}
	}
}
