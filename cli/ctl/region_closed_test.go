package ctl

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/proto/registration"
)

// The store's report names the lock that holds a region's closed timestamp back.
func TestWhatHoldsATimestamp(t *testing.T) {
	sent, err := json.Marshal(closedts.Status{
		Timestamp: 5, BehindMS: 61_000,
		HeldBy: &closedts.Holder{StoredKey: keys.EncodeBytes(nil, []byte("alice")), StartTS: 6, AgeMS: 62_000},
	})
	require.NoError(t, err)
	var got *closedState
	require.NoError(t, json.Unmarshal(sent, &got))
	got.nameKey(borderForm{KeyForm: form.Auto, keySpace: keySpace{registration.TxnData}})
	require.Equal(t, "what is older than 1m1s\nheld back by the lock on alice of transaction 6, which began 1m2s ago",
		got.String())
}
