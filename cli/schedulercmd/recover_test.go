package schedulercmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/proto/registration"
)

// A recovery asks every store that a record names. It is refused while one of them hears from a scheduler, or
// cannot be asked and is neither given up nor said to be lost. Only the stores' own clocks count.
func TestRecoveryAsksAllStores(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	records := make([]registration.Record, 3)
	var stores []*metapb.Store
	for i := range records {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == registration.RecordPath && records[i].StoreID != 0 {
				w.Header().Set("Date", now.UTC().Format(http.TimeFormat))
				_ = json.NewEncoder(w).Encode(records[i])
				return
			}
			http.NotFound(w, r)
		}))
		t.Cleanup(server.Close)
		stores = append(stores, &metapb.Store{Id: uint64(i + 1), StatusAddress: server.Listener.Addr().String()})
	}
	for i := range records {
		records[i] = registration.Record{ClusterID: 7, StoreID: uint64(i + 1), HeardAt: now.Unix() - 60, Stores: stores}
	}
	records[0].Stores = stores[:2] // the first store does not know the third one
	from := []string{stores[0].StatusAddress}
	read := func(lost ...uint) ([]registration.Record, error) {
		return readRecords(t.Context(), DefaultConfig(), from, lost)
	}
	found, err := read()
	require.NoError(t, err)
	require.Len(t, found, 3)

	records[2].HeardAt = now.Unix() - 1
	_, err = read()
	require.ErrorContains(t, err, "store 3 heard from its schedulers 1s ago")
	_, err = read(3)
	require.ErrorContains(t, err, "store 3 heard from its schedulers 1s ago", "it runs, whatever the flag says")

	records[2] = registration.Record{}
	_, err = read()
	require.ErrorContains(t, err, "store 3 at "+stores[2].StatusAddress)
	require.ErrorContains(t, err, "--lost-stores")
	records[2] = records[1]
	_, err = read()
	require.ErrorContains(t, err, "store 3 at "+stores[2].StatusAddress+" (another store answers there)")
	found, err = read(3)
	require.NoError(t, err)
	require.Len(t, found, 2)

	// The third store cannot be asked, and its file has the time of its schedulers only.
	heard := func(ago time.Duration) registration.Cluster {
		return registration.Cluster{Timestamp: oracle.GoTimeToTS(now.Add(8*time.Hour - ago))}
	}
	copied := registration.Record{ClusterID: 7, StoreID: 3, Stores: stores}
	from = append(from, filepath.Join(t.TempDir(), "CLUSTER"))
	for _, tc := range []struct {
		others registration.Cluster // the last answer to the running stores, from a minute ago
		ago    time.Duration
		want   string
	}{
		{heard(time.Minute), time.Second, "store 3 heard from its schedulers 1s ago"},
		{heard(time.Minute), time.Minute, ""},
		{registration.Cluster{}, time.Second, ""}, // from schedulers whose answers had no timestamp
	} {
		records[0].Heard, copied.Heard = tc.others, heard(tc.ago)
		text, err := json.Marshal(copied)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(from[1], text, 0o600))
		records[2] = registration.Record{}
		if _, err = read(); tc.want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, tc.want)
		}
	}
	from = from[:1]

	given := *stores[2]
	given.PhysicallyDestroyed = true
	records[1].Stores = []*metapb.Store{stores[0], stores[1], &given}
	records[2] = records[1]
	found, err = read()
	require.NoError(t, err)
	require.Len(t, found, 2)
}
