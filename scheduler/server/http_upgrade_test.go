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

// An administrator's view of an upgrade: the scheduler names what is missing. After the upgrade is finished,
// it rejects an earlier build with the reason.
func TestUpgradeIsShownAndFinished(t *testing.T) {
	r := newRig(t)
	r.bootstrap() // by a store without a description, as in release 0.1.0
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
	const old = "store 1 at 127.0.0.1:20160 knows level 0"
	u := show()
	require.Equal(t, []string{old}, u.Missing)
	require.Equal(t, "not every store knows level 1", u.Waiting[0].Why)
	require.Equal(t, feature.Latest, *u.Schedulers[0].Level)
	code, answer := own(http.MethodPost, "/upgrade/finish")
	require.Equal(t, http.StatusConflict, code)
	require.Contains(t, answer, "the upgrade to feature level 9 cannot be finished yet: "+old)

	put := func(self registration.Store) *pdpb.PutStoreResponse {
		ctx := metadata.AppendToOutgoingContext(r.ctx, registration.StoreHeader, registration.Encode(self))
		res, err := r.pd.PutStore(ctx, &pdpb.PutStoreRequest{Header: r.header(), Store: firstStore()})
		require.NoError(t, err)
		return res
	}
	require.Nil(t, put(registration.Store{Level: feature.Latest}).Header.Error)
	u = show()
	require.Equal(t, [2]uint32{feature.Latest, 0}, [2]uint32{u.Known, u.Finished})
	require.Empty(t, u.Missing)
	require.Equal(t, "the upgrade is not finished", u.Waiting[0].Why)

	code, answer = own(http.MethodPost, "/upgrade/finish")
	require.Equal(t, http.StatusOK, code, answer)
	r.restart()
	u = show()
	require.Equal(t, feature.Latest, u.Finished)
	require.Empty(t, u.Waiting)
	require.Contains(t, put(registration.Store{}).Header.Error.GetMessage(),
		"Start the store with a build of level 9 or later")
}
