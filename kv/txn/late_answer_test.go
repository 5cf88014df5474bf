package txn

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
)

// T7: the scheduler issues 50 to the store, and then 100 to a reader, whose request overtakes the answer. So
// that answer does not serve a later writer of the reader's key. That also holds if the answer restarts
// another writer, for which the store sends its next request.
func TestALateAnswerServesNoLaterWriter(t *testing.T) {
	commits := map[string]*kvrpcpb.PrewriteRequest{"async": asyncOf(10, "c"), "one phase": onePCOf(10, "c")}
	for name, commit := range commits {
		t.Run(name, func(t *testing.T) {
			s := synced(t).timed()
			inNewRegion := onePCOf(9, "d")
			inNewRegion.Context = &kvrpcpb.Context{RegionId: 9}
			_, step := s.begin("in a new region", inNewRegion)
			require.Equal(t, request.Wait, step)

			for _, key := range []string{"c", "d"} {
				require.True(t, s.run(getAtVersion(key, 100)).(*kvrpcpb.GetResponse).NotFound)
			}
			writer, step := s.begin("writer", commit)
			require.Equal(t, request.Wait, step)

			s.answer(50)
			require.Empty(t, s.woken)
			s.answer(200)
			require.ElementsMatch(t, []string{"writer", "in a new region"}, s.woken)
			require.Equal(t, request.Write, s.read(writer, request.Read))
			resp := s.write(writer).(*kvrpcpb.PrewriteResponse)
			require.Equal(t, uint64(101), max(resp.OnePcCommitTs, resp.MinCommitTs))
		})
	}
}
