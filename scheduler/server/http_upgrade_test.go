package server_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

// An administrator's view of a finished upgrade. The scheduler rejects an earlier build with the reason.
func TestUpgradeIsShownAndFinished(t *testing.T) {
	r := newRig(t)
	r.bootstrap()
	own := func(method, path string) (int, string) {
		return send(t, method, r.s.ClientURL()+"/shoal/api/v1"+path, "")
	}
	type upgrade struct {
		Known, Finished, Level uint32
		Stores                 []struct{ ID, Level uint32 }
		Schedulers             []struct{ Level *uint32 }
		Waiting                []struct{ Why string }
		Missing                []string
	}
	show := func() (u upgrade) {
		code, answer := own(http.MethodGet, "/upgrade")
		require.Equal(t, http.StatusOK, code, answer)
		require.NoError(t, json.Unmarshal([]byte(answer), &u))
		return u
	}
	u := show()
	require.Equal(t, [3]uint32{feature.Latest, feature.Latest, feature.Latest}, [3]uint32{u.Known, u.Finished, u.Level})
	require.Equal(t, feature.Latest, u.Stores[0].Level)
	require.Equal(t, feature.Latest, *u.Schedulers[0].Level)
	require.Empty(t, u.Missing)
	require.Empty(t, u.Waiting)
	code, answer := own(http.MethodPost, "/upgrade/finish")
	require.Equal(t, http.StatusOK, code, answer)

	old := registration.Store{Level: feature.Oldest - 1}
	ctx := metadata.AppendToOutgoingContext(r.ctx, registration.StoreHeader, old.Header())
	res, err := r.pd.PutStore(ctx, &pdpb.PutStoreRequest{Header: r.header(), Store: firstStore()})
	require.NoError(t, err)
	require.Contains(t, res.Header.Error.GetMessage(), "Start the store with a build of level 10 or later")
}
