package gateway

import (
	"encoding/hex"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
)

// The gateway has no collector here, and still passes the trace's ID on.
func TestHeadersReachTheStores(t *testing.T) {
	const id, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "-00f067aa0ba902b7-"
	for _, tc := range []struct{ tag, traceparent, wantTag, wantID string }{
		{"gr%C3%B6%C3%9Fe%0A", "00-" + id + parent + "01", "größe\ufffd", id},
		{"100%", "00-" + id + parent + "00", "100%", ""},
		{"", "no trace", "", ""},
	} {
		c := &call{r: &http.Request{Header: http.Header{tagHeader: {tc.tag}, "Traceparent": {tc.traceparent}}}}
		c.continueTrace()
		origin := keyclient.OriginOf(c.r.Context())
		require.Equal(t, tc.wantTag, string(origin.Tag))
		require.Equal(t, tc.wantID, hex.EncodeToString(origin.TraceID))
	}
}

func TestARequestWithoutTheseHeadersAllocatesNothingForThem(t *testing.T) {
	c := &call{r: &http.Request{Header: http.Header{"Accept": {"*/*"}}}}
	require.Zero(t, testing.AllocsPerRun(100, func() {
		c.continueTrace()
		c.endSpan(nil)
	}))
}
