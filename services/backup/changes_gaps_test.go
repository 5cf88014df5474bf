package backup

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/watch"
)

func TestGapsAreRecorded(t *testing.T) {
	l := newLog(t)
	first := watch.Gap{Range: watch.Range{Start: []byte("a"), End: []byte("b")}, After: 22, Cause: "a bulk load"}
	l.chunk("a", 10, 1, 20)
	l.chunk("a", 10, 2, 30, gapRow(&watch.Gap{After: 20, Cause: gap.Unrecorded.String()}), gapRow(&first))
	l.chunk("b", 15, 1, 40, gapRow(&watch.Gap{After: 15, Cause: "a later one"}))
	c := l.open()
	require.Nil(t, c.Gap(22, Selection{}), "the first run has seen all up to there")
	require.Equal(t, &first, c.Gap(23, Selection{}))
	require.Nil(t, c.Gap(30, Selection{Prefix: []byte("b")}))
	require.EqualValues(t, 30, c.Gap(31, Selection{Prefix: []byte("b")}).After)
	require.Empty(t, c.Doubted(20))
	require.Contains(t, c.Doubted(21), "gaps may be missed")
	require.Empty(t, l.replay(c, 40), "a gap is no change")
}

// earlierStore ends an empty stream of feeds without the header for gaps.
type earlierStore struct {
	cdcpb.UnimplementedChangeDataServer
}

func (*earlierStore) EventFeed(cdcpb.ChangeData_EventFeedServer) error { return nil }

func TestStoreOfAnEarlierReleaseIsNoticed(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	store := grpc.NewServer()
	cdcpb.RegisterChangeDataServer(store, new(earlierStore))
	go func() { _ = store.Serve(listener) }()
	defer store.Stop()
	scheduler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"count": 1, "stores": [{"store": {"id": 1, "address": %q}}]}`, listener.Addr())
	}))
	defer scheduler.Close()
	pd, err := pdapi.New(strings.TrimPrefix(scheduler.URL, "http://"))
	require.NoError(t, err)
	misses, err := anyMissesGaps(t.Context(), pd)
	require.NoError(t, err)
	require.True(t, misses)
}
