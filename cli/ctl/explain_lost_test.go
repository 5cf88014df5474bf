//go:build e2e

package ctl

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestExplainLostStores stops one store of three, then another. The region first has too few replicas, then
// is unavailable. Both stores come back.
func TestExplainLostStores(t *testing.T) {
	t.Parallel()
	r := troubled(t, 3)
	region := r.region("a").ID
	r.explains("key a", fmt.Sprintf("Region %d, from (first) to (last), is well", region), "No action is needed.")
	first, second := r.storeID(1), r.storeID(2)

	require.NoError(t, r.cluster.StopStore(1))
	at := fmt.Sprintf("region %d", region)
	r.explains(at, "does not report its replica", "is available",
		fmt.Sprintf("What to do: start store %d again if it does not run", first))
	r.explains(at, fmt.Sprintf("Store %d (%s), which has one of its replicas, is Disconnected", first,
		r.cluster.Addrs()[1]), "does not report (since ", "s ago).",
		"max-store-down-time (30m0s) says; then it is replaced (until ", "is available: store",
		fmt.Sprintf("What to do: start store %d again.", first),
		"If its data is lost, start a store with an empty storage.data-dir",
		fmt.Sprintf("store delete %d --force`", first))
	r.does("config set max-store-down-time 21s")
	r.explains(at, fmt.Sprintf("The replica on store %d is to be replaced", first),
		"and 2 can be counted on: no store can take another: every store holds one already (since ", "Start another store.")
	r.does("config set max-store-down-time 30m")

	require.NoError(t, r.cluster.StopStore(2))
	r.explains(at, "Too few of its replicas answer", "is unavailable")
	r.explains(at, "It has lost its majority: of its 3 replicas 2 are on stores that do not report", "(since ",
		"is unavailable",
		fmt.Sprintf("start one of the stores %d, %d again", min(first, second), max(first, second)),
		fmt.Sprintf("recover plan --lost-stores %d,%d recover.json", min(first, second), max(first, second)))
	r.explains("balance", "1 of 1 regions unavailable: see to that before any balance.", "Disconnected",
		"What to do: start stores ")
	r.unavailable(region)

	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	require.NoError(t, r.cluster.StartStore(ctx, 1))
	require.NoError(t, r.cluster.StartStore(ctx, 2))
	r.explains(at, "is well", "No action is needed.")
	r.becomes("health", "1 region available; ")

	r.fails("explain region 99999", "region 99999 is not known")
	var a explainedRegion
	r.ask("explain "+at, &a)
	require.Equal(t, region, a.Region.ID)
	require.NotZero(t, a.Leads)
	require.Empty(t, a.Do)
}
