//go:build e2e

package txn

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

// T15: a cluster with raw keys and split points can contain transactions after it was emptied, but not
// before.
func TestAnEmptiedClusterChangesItsKindOfData(t *testing.T) {
	c := shoaltest.Start(t)
	ask := func(method, path, body string, into any) {
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.PD()+path, strings.NewReader(body))
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		require.Equal(t, http.StatusOK, resp.StatusCode)
		require.NoError(t, json.NewDecoder(resp.Body).Decode(into))
	}
	forget := func() (state api.Data) {
		ask(http.MethodPost, api.OwnPrefix+"/data/forget", "", &state)
		require.True(t, state.Changing)
		require.Eventually(t, func() bool {
			state = api.Data{}
			ask(http.MethodGet, api.OwnPrefix+"/data", "", &state)
			return !state.Changing
		}, patience, 100*time.Millisecond)
		return state
	}
	ctx := context.Background()
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	raw, err := rawkv.NewClient(ctx, []string{c.PD()}, config.Security{})
	require.NoError(t, err)
	defer raw.Close()
	require.NoError(t, raw.Put(ctx, []byte("a"), []byte("1")))
	var split api.Split
	ask(http.MethodPost, api.Prefix+"/regions/split", `{"split_keys":["67","6b"]}`, &split)
	require.Len(t, split.Regions, 2)

	state := forget()
	require.Regexp(t, `still has data in column family default of region \d+`, state.Failed)
	got, err := raw.Get(ctx, []byte("a"))
	require.NoError(t, err)
	require.Equal(t, "1", string(got))

	require.NoError(t, raw.Delete(ctx, []byte("a")))
	require.Equal(t, api.Data{}, forget())
	client, _ := connect(t, c)
	write(t, client, map[string]string{"a": "2", "z": "2"})
	require.Equal(t, map[string]string{"a": "2", "z": "2"}, read(t, client, "a", "z"))
	require.ErrorContains(t, raw.Put(ctx, []byte("a"), []byte("3")), "this cluster holds transactional data")
}
